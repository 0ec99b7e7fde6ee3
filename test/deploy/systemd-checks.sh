#!/bin/bash
# Operates the package as its user would. systemd.sh runs this script in a system of its own, where /srv holds two
# versions of the package and the deployment guide. Each check starts where the one before it has ended.
set -Eeuo pipefail
[[ -e /srv/jatah-1.0.0.deb ]] || { echo 'run this with: .ci/run systemd' >&2 && exit 2; }
trap 'echo "FAILED in line $LINENO: $BASH_COMMAND" >&2' ERR

readonly config=/etc/jatah/jatah.yaml address=10.0.0.1

# prints PATTERN COMMAND... requires the command to succeed and to print a line that matches the pattern.
prints() { outcome 0 "$@"; }

# fails PATTERN COMMAND... is like prints, for a command that must fail.
fails() { outcome 1 "$@"; }

outcome() {
	local output failed=0
	output=$("${@:3}" 2>&1) || failed=1
	if ((failed == $1)) && grep -Eq -- "$2" <<<"$output"; then return; fi
	printf '%s\nwant failed=%d and /%s/, got failed=%d and:\n%s\n' "${*:3}" "$1" "$2" "$failed" "$output" >&2
	return 1
}

# eventually COMMAND... repeats the command until it succeeds. It shows the output only if it gives up.
eventually() {
	local deadline=$((SECONDS + 120))
	while ((SECONDS < deadline)); do
		if "$@" >/dev/null 2>&1; then return; fi
		sleep 0.2
	done
	"$@"
}

# guide HEADING runs the commands under a heading of the deployment guide in this shell, so that they cannot drift
# from what is tested.
guide() {
	local commands
	commands=$(awk -v heading="$1" '
		/^```/ { fenced = !fenced; shell = ($0 == "```sh"); next }
		!fenced && sub(/^#+ /, "") { inside = ($0 == heading) }
		inside && shell' /srv/deploy.md)
	[[ -n $commands ]] || { echo "the guide has no commands under: $1" >&2 && return 1; }
	eval "$commands"
}

pid() { systemctl show --value --property MainPID jatah; }
journal() { journalctl --output cat --unit jatah; }
restart() { systemctl restart jatah && eventually jatah health; }

# spend KEY uses up the key's quota. spent KEY requires that the node still knows.
spend() { prints '^allowed' jatah take --plan '' --cost 10 quota "$1"; }
spent() { fails '^denied' jatah take --plan '' quota "$1"; }

install_and_start() {
	eventually prints '^(running|degraded)$' sh -c 'systemctl is-system-running || true'
	dpkg --install /srv/jatah-1.0.0.deb
	fails '^inactive$' systemctl is-active jatah
	prints ': ok$' jatah check $config
	systemctl enable --now jatah
	eventually jatah health
	prints '^jatah$' ps --format user= --pid "$(pid)"
	prints '^allowed' jatah take api alice
	jatah doctor
}

reload_limits() {
	local before
	before=$(pid)
	echo '  - {name: quota, rate: 10/year}' >>$config
	systemctl reload jatah
	eventually prints quota jatah limits
	spend alice

	# systemctl reports a mistake, and the node goes on with the limits that it has.
	sed -i 's|10/year|10/yaer|' $config
	fails 'failed' systemctl reload jatah
	eventually prints yaer journal
	spent alice
	sed -i 's|10/yaer|10/year|' $config
	systemctl reload jatah
	[[ $(pid) == "$before" ]]
}

restart_with_the_state() {
	restart
	spent alice
}

restart_after_a_crash() {
	systemctl kill --signal KILL jatah
	eventually prints '^1$' systemctl show --value --property NRestarts jatah
	eventually jatah health
	spent alice
}

# A private address needs a secret. jatah check must know that the service has one.
bind_a_private_address() {
	ip address add $address/32 dev lo
	sed -i "s/bind: 127.0.0.1/bind: $address/" $config
	prints "cluster on $address:7946, encrypted" jatah check $config
	restart
	spent alice
}

follow_the_security_guide() {
	mkdir /root/first && cd /root/first
	guide '1. Create the credentials'
	guide 'With systemd'
	guide '3. Check' >checked
	prints '"status":401' cat checked
	prints 'allowed: api u1' cat checked
	prints '1 of 1 nodes answered' jatah doctor --token-file <(cat read.token)
	export JATAH_TOKEN_FILE=web.token
	spent alice
}

# Root can read the key, but jatah check and systemctl must report that the service cannot. Their advice must work.
repair_an_unreadable_key() {
	local advice='chgrp jatah /etc/jatah/key.pem && chmod g\+rX /etc/jatah/key.pem'
	install -m 600 key.pem /etc/jatah/
	fails "key_file: .*permission denied.*$advice" jatah check $config
	fails 'failed' systemctl reload jatah
	spent alice
	fails 'failed' systemctl restart jatah
	eventually prints "$advice" journal
	eval "${advice/\\/}"
	eventually jatah health # systemd has kept trying
	spent alice
}

replace_the_tokens_and_the_certificate() {
	local before
	before=$(pid)
	mkdir /root/second && cd /root/second
	guide '1. Create the credentials'
	guide 'Replace a token or a certificate'
	eventually prints '^allowed' jatah take --plan '' api bob # with the new token and the new certificate
	fails 401 jatah take --token-file ../first/web.token --plan '' api alice
	[[ $(pid) == "$before" ]]
}

# The second node stands for another machine, so it has its own copy of the secret. It is an instance, so that no
# decision of the service depends on how fast it answers.
rotate_the_secret() {
	local before step new rotate=(guide 'Rotate the secret') secrets=(jatah secret list --token-file read.token)
	before=$(pid)
	cp /etc/jatah/secret /srv/secret
	systemd-run --unit peer jatah serve --node peer --http 127.0.0.1:8081 --servers $address:7946 \
		--secret-file /srv/secret
	eventually jatah health --addr 127.0.0.1:8081
	eventually prints '^peer-' "${secrets[@]}"
	for step in 1 2 3; do
		eventually prints "^step $step of 3" "${rotate[@]}"
		fails 'peer-.*nothing was changed' "${rotate[@]}"
		cp /etc/jatah/secret /srv/secret
	done
	new=$(jatah secret list --file /etc/jatah/secret --token-file read.token | awk '/ used$/ { print $2 }')
	eventually prints "^$(hostname) +$new +-$" "${secrets[@]}"
	eventually prints "^peer-[^ ]+ +$new +-$" "${secrets[@]}"
	[[ $(pid) == "$before" ]]
	spent alice
	systemctl stop peer
}

upgrade() {
	local before files
	before=$(pid) files=$(sha256sum /etc/jatah/* && stat --format '%a %U %G' /etc/jatah/*)
	dpkg --install /srv/jatah-1.0.1.deb
	[[ $(sha256sum /etc/jatah/* && stat --format '%a %U %G' /etc/jatah/*) == "$files" ]]
	[[ $(pid) == "$before" ]] # the nodes of a cluster must restart one after another
	prints 'v1\.0\.0' "/proc/$(pid)/exe" version
	restart
	prints 'v1\.0\.1' "/proc/$(pid)/exe" version
	spent alice
}

remove_and_install_again() {
	dpkg --remove jatah
	fails '^$' pgrep --exact jatah
	[[ ! -e /usr/bin/jatah && ! -L /etc/systemd/system/multi-user.target.wants/jatah.service ]]
	dpkg --install /srv/jatah-1.0.1.deb
	systemctl enable --now jatah
	eventually jatah health
	spent alice
}

for check in install_and_start reload_limits restart_with_the_state restart_after_a_crash bind_a_private_address \
	follow_the_security_guide repair_an_unreadable_key replace_the_tokens_and_the_certificate rotate_the_secret \
	upgrade remove_and_install_again; do
	echo "-- ${check//_/ }, at $SECONDS s"
	"$check"
done
