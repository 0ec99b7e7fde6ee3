#!/usr/bin/env bash
# Replaces the cluster's secret in a Kubernetes Secret of kubectl's current namespace, without downtime:
#
#   JATAH_ADDR=http://127.0.0.1:8080 rotate-secret.sh SECRET [KEY]
#
# It needs kubectl and jatah. JATAH_ADDR leads to any node, and JATAH_TOKEN has the role read if the nodes have tokens.
#
# Pods see a changed Secret up to a minute or two apart, so simply replacing it would split the cluster. This script
# takes the three steps of "jatah secret rotate", each only after all members have loaded the previous one.
# The Secret records the progress, so after an interruption, run the script again.
set -euo pipefail
name=${1:?usage: rotate-secret.sh SECRET [KEY]} key=${2:-secret}
: "${JATAH_ADDR:?set it to the address of a node, for example through kubectl port-forward}"

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
kubectl get secret "$name" --output "go-template={{index .data \"$key\" | base64decode}}" >"$dir/secret"
jatah secret list --file "$dir/secret" # A wrong address or token fails here, before anything has changed.

# Repeats a command for five minutes, and then shows why it fails, and the advice.
await() {
	local deadline=$((SECONDS + 300))
	while ((SECONDS < deadline)); do
		if "$@" >"$dir/output" 2>&1; then return; fi
		sleep 2
	done
	sed 's/; nothing was changed.*//' "$dir/output" >&2 # The rest is advice for copying a file by hand.
	echo "$advice" >&2
	exit 1
}
file_has_one_secret() { [[ $(grep -c '^[[:space:]]*[^#[:space:]]' "$dir/secret") == 1 ]]; }
members_have_one_secret() { jatah secret list | awk '{ print } NR > 1 && $3 != "-" { late = 1 } END { exit late }'; }

advice="The rotation is not complete. Repair or restart those pods, and run this script again."
while true; do
	await jatah secret rotate --file "$dir/secret"
	# The secrets go through a file, because other users of this machine can read a command's arguments.
	echo "{\"data\": {\"$key\": \"$(base64 <"$dir/secret" | tr -d '\n')\"}}" >"$dir/patch"
	kubectl patch secret "$name" --patch-file "$dir/patch" >/dev/null
	echo "$(head -n 1 "$dir/output") Waiting for all pods to load it."
	if file_has_one_secret; then break; fi
done
advice="Restart the pods that still accept the old secret. That completes the rotation: do not run this script again."
await members_have_one_secret
cat "$dir/output"
