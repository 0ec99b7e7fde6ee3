#!/bin/bash
# A box is a set of private network, mount, process, host name and IPC namespaces, in which Kubernetes or Docker can run
# as root without changing the host. It has no link to the outside, and stopping it ends every process in it.
#
#   box.sh start DIR            makes a box, whose files are kept in DIR
#   box.sh run DIR COMMAND...   runs a command in it, in the current directory and with the current environment
#   box.sh stop DIR             ends it, after which DIR can be removed
#
# The box sees the host's files, except for /run, /etc and the places listed below. So keep DIR and the programs that
# run in the box outside those places, for example under /tmp. Its host name is "node", by which a script can tell
# that it is in a box. In case its caller is killed, a box ends by itself after BOX_SECONDS (default 4200).
set -euo pipefail
verb=$1 dir=$(realpath -m "$2")
shift 2

# Container engines and the kubelet write here. In the box, these are empty directories under DIR.
readonly places=(/var/lib /var/log /var/cache /var/tmp /opt /usr/libexec/kubernetes)

start() {
	mkdir -p "$dir"
	rm -f "$dir/ready"
	setsid unshare --net --mount --uts --ipc --pid --fork --kill-child --mount-proc \
		"$0" init "$dir" </dev/null >"$dir/box.log" 2>&1 &
	local outer=$!
	until [[ -e $dir/ready ]]; do
		kill -0 "$outer" 2>/dev/null || { cat "$dir/box.log" >&2 && exit 1; }
		sleep 0.1
	done
	pgrep --parent "$outer" >"$dir/pid"
}

# Runs as process 1 of the box.
init() {
	hostname node
	ip link set lo up
	separate_files
	protect_kernel
	mount --make-rshared / # the kubelet passes its mounts on to containers
	touch "$dir/ready"
	sleep "${BOX_SECONDS:-4200}" &
	wait $! # meanwhile, bash reaps the orphans of the box
}

separate_files() {
	local place
	mount -t tmpfs tmpfs /run
	mount -t tmpfs tmpfs /dev/shm
	for place in "${places[@]}"; do
		[[ -d $place ]] || continue
		mkdir -p "$dir$place"
		mount --bind "$dir$place" "$place"
	done
	# /etc starts as the host's, and changes to it land in DIR.
	mkdir -p "$dir/etc" "$dir/etc-work"
	mount -t overlay overlay -o "lowerdir=/etc,upperdir=$dir/etc,workdir=$dir/etc-work" /etc
	rm -f /etc/hosts /etc/resolv.conf # either may be a link into the host's /run
	echo '127.0.0.1 localhost node' >/etc/hosts
	echo 'nameserver 127.0.0.1' >/etc/resolv.conf
}

# Makes the host's cgroups and global kernel settings read-only. Containers in the box therefore get no cgroups, and
# their resource limits are not enforced.
protect_kernel() {
	local place
	# Only a new sysfs shows the network interfaces of the box. The cgroups are set aside while it is mounted.
	mkdir /run/cgroup
	mount --rbind /sys/fs/cgroup /run/cgroup
	umount --lazy /sys
	mount -t sysfs -o ro sysfs /sys
	mount --move /run/cgroup /sys/fs/cgroup
	# crun does not run on a mix of both versions of cgroups.
	if mountpoint -q /sys/fs/cgroup/unified; then umount /sys/fs/cgroup/unified; fi
	for place in $(findmnt --raw --noheadings --output TARGET | grep ^/sys/fs/cgroup | sort -u); do
		mount -o remount,bind,ro "$place"
	done
	for place in /proc/sys/{vm,kernel,fs}; do mount --bind -o ro "$place" "$place"; done
}

run() { exec nsenter --target "$(cat "$dir/pid")" --net --mount --uts --ipc --pid --wdns="$PWD" "$@"; }

# When process 1 of a namespace dies, the kernel kills all others, and process 1 is gone only after them.
stop() {
	local pid
	pid=$(cat "$dir/pid")
	rm "$dir/pid"
	kill -KILL "$pid"
	while kill -0 "$pid" 2>/dev/null; do sleep 0.1; done
}

case $verb in
start | init | run | stop) "$verb" "$@" ;;
*) echo "usage: box.sh start|run|stop DIR [COMMAND...]" >&2 && exit 2 ;;
esac
