#!/bin/bash
# Builds two versions of the Debian package, and runs systemd-checks.sh on them under a real systemd.
# It needs root and goreleaser. `.ci/run systemd` installs the tools, and makes SYSTEM with debootstrap.
#
#   systemd.sh SYSTEM
set -euo pipefail
system=$(realpath "$1")
cd "$(dirname "$0")/../.."
readonly box=test/deploy/systemd-box.sh

work=$(mktemp -d)
clean_up() {
	if [[ -e $work/box/cgroup ]]; then "$box" stop "$work/box"; fi
	rm -rf "$work"
}
trap clean_up EXIT

# package VERSION builds as a release does, but only for this machine.
package() {
	{
		sed "s/targets: .*/targets: [linux_$(go env GOHOSTARCH)]/; s/\[deb, rpm, apk\]/[deb]/" .goreleaser.yaml
		echo "dist: $work/dist"
		echo "snapshot: {version_template: $1}"
	} >"$work/goreleaser.yaml"
	goreleaser release --snapshot --clean --skip=docker,sbom,before --config "$work/goreleaser.yaml" \
		>"$work/log" 2>&1 || { cat "$work/log" && return 1; }
	mv "$work"/dist/*.deb "$work/jatah-$1.deb"
}
package 1.0.0
package 1.0.1

"$box" start "$work/box" "$system"
cp "$work"/*.deb test/deploy/systemd-checks.sh docs/how-to/deploy.md "$work/box/root/srv"
# The timeout only ends a check that would wait for ever.
if ! "$box" run "$work/box" timeout 15m /srv/systemd-checks.sh </dev/null; then
	echo '-- the journal'
	"$box" run "$work/box" journalctl --no-pager --output short-precise --unit jatah --unit peer
	exit 1
fi
