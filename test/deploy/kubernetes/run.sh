#!/bin/bash
# Runs the test on a Kubernetes of its own, in a box. ".ci/run kubernetes" installs the tools and calls this script.
# Arguments go to the test program, so "run.sh -test.run TestEqualPeers" runs only the tests of peers.yaml, and
# "run.sh -test.run 'TestMinimalPeers|TestBudgetPeers'" those of the two shorter manifests.
#
# To use another cluster, set both of these. The test makes its own namespaces there, and deletes them at the end.
# It leaves the images. The cluster needs a default StorageClass and 2 free CPUs. We have not yet tried that with kind.
#
#   JATAH_TEST_KUBECONFIG   a kubeconfig file of that cluster, other than your default one
#   JATAH_TEST_LOAD_IMAGE   a command that loads the image archive in its last argument: "kind load image-archive"
set -euo pipefail
kubeconfig=${JATAH_TEST_KUBECONFIG:+$(realpath -e "$JATAH_TEST_KUBECONFIG")}
cd "$(dirname "$0")"

if [[ ${kubeconfig:+set} != "${JATAH_TEST_LOAD_IMAGE:+set}" ]]; then
	echo 'to use another cluster, set both JATAH_TEST_KUBECONFIG and JATAH_TEST_LOAD_IMAGE' >&2 && exit 2
fi
IFS=: read -ra defaults <<<"$HOME/.kube/config:${KUBECONFIG:-}"
for default in "${defaults[@]}"; do
	[[ $kubeconfig -ef $default ]] || continue
	echo "$kubeconfig is your default kubeconfig: give the test's cluster a file of its own" >&2 && exit 2
done

dir=$(mktemp -d -p /tmp)
label=jatah-test=${dir##*.}
clean_up() {
	if [[ -n $kubeconfig ]]; then # This waits for the namespaces to go, and also finds those of an interrupted test.
		kubectl --kubeconfig "$kubeconfig" --cache-dir "$dir/cache" delete namespace --selector "$label" --timeout 5m ||
			echo "delete the namespaces with the label $label yourself" >&2
	fi
	[[ ! -e $dir/box/pid ]] || ../box.sh stop "$dir/box"
	rm -rf "$dir"
}
trap clean_up EXIT

./images.sh "$dir"
go test -c -tags system -o "$dir/test" .
export PATH=$dir/bin:$PATH
test=("$dir/test" -test.v -test.parallel 3 -test.timeout 50m -label "$label")
test+=(-kubeconfig "${kubeconfig:-$dir/box/kubeconfig}" "$@")

if [[ -n $kubeconfig ]]; then
	for image in "$dir"/images/*.tar; do $JATAH_TEST_LOAD_IMAGE "$image"; done
	"${test[@]}"
else
	../box.sh start "$dir/box"
	../box.sh run "$dir/box" ./cluster.sh "$dir/box" "$dir"/images/*.tar
	../box.sh run "$dir/box" "${test[@]}" || { tail -n 20 "$dir"/box/log/{kubelet,containerd}.log && exit 1; }
fi
