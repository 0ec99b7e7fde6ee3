#!/bin/bash
# Boots a Debian system with systemd as process 1, in private namespaces that have no link to the outside. Unlike the
# box of box.sh, it has a root directory of its own, and a cgroup in which systemd can track its services.
#
#   systemd-box.sh start DIR SYSTEM     boots a copy of the directory SYSTEM, whose files are then in DIR/root
#   systemd-box.sh run DIR COMMAND...   runs a command in it, as root and with an empty environment
#   systemd-box.sh stop DIR             ends every process in it, after which DIR can be removed
#
# Its only trace on the host is one cgroup without controllers, which stop removes.
set -euo pipefail
verb=$1 dir=$(realpath -m "$2")
shift 2

# Returns as soon as commands can be run. systemd may still be booting.
start() {
	local cgroups cgroup outer
	mkdir -p "$dir"
	cp -a "$1" "$dir/root"
	cgroups=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)
	cgroup=$(mktemp -d "$cgroups$(sed -n 's/^0:://p' /proc/self/cgroup)/jatah-systemd.XXXXXX")
	chmod 755 "$cgroup"
	echo "$cgroup" >"$dir/cgroup"
	(
		echo $BASHPID >"$cgroup/cgroup.procs"
		exec setsid unshare --net --mount --uts --ipc --cgroup --pid --fork --kill-child "$0" init "$dir"
	) </dev/null >"$dir/box.log" 2>&1 &
	outer=$!
	# Before init has become systemd, a command would still see the host's files.
	until pgrep --parent "$outer" --exact systemd >"$dir/pid"; do
		kill -0 "$outer" 2>/dev/null || { cat "$dir/box.log" >&2 && exit 1; }
		sleep 0.1
	done
}

# Runs as process 1 of the box. The host's kernel settings are read-only in it, and it sees none of the host's disks.
init() {
	mount --bind "$dir/root" "$dir/root"
	cd "$dir/root"
	mount -t proc proc proc
	mount --bind -o ro proc/sys proc/sys
	mount -t sysfs -o ro sysfs sys
	mount -t cgroup2 cgroup2 sys/fs/cgroup
	mount -t tmpfs -o mode=755 tmpfs dev
	cp -a /dev/{null,zero,full,random,urandom,tty} dev/
	mkdir dev/pts
	mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
	ln -s pts/ptmx dev/ptmx
	pivot_root . mnt
	hash -r
	umount --lazy /mnt
	mount --make-rshared /
	# The clock, the modules and the log of the kernel are the host's, so systemd gets no right to change them.
	exec env -i container=box setpriv --bounding-set -sys_time,-sys_module,-sys_rawio,-syslog \
		/lib/systemd/systemd --unit multi-user.target
}

run() {
	exec nsenter --target "$(cat "$dir/pid")" --all --root --wd \
		env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$@"
}

stop() {
	local cgroup
	if [[ -s $dir/pid ]]; then kill -KILL "$(cat "$dir/pid")" || true; fi
	cgroup=$(cat "$dir/cgroup")
	rm -f "$dir/pid" "$dir/cgroup"
	until grep -qx 'populated 0' "$cgroup/cgroup.events"; do sleep 0.1; done
	find "$cgroup" -depth -type d -exec rmdir {} +
}

case $verb in
start | init | run | stop) "$verb" "$@" ;;
*) echo "usage: systemd-box.sh start|run|stop DIR [SYSTEM | COMMAND...]" >&2 && exit 2 ;;
esac
