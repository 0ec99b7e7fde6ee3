package process

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// withoutKubernetes runs rotate-secret.sh with the file "stored" as the Secret, and "mounted" as the node's copy of it.
// The step $LOST never reaches the node, and time then passes at once.
const withoutKubernetes = `
kubectl() {
	if [[ $1 == get ]]; then cat "$POD/stored" && return; fi
	cut -d '"' -f 6 "$5" | base64 -d >"$POD/stored"
	if grep -q "^step $LOST" "$dir/output"; then return; fi
	cp "$POD/stored" "$POD/next" && mv "$POD/next" "$POD/mounted" && kill -HUP "$NODE"
}
sleep() { if cmp -s "$POD/stored" "$POD/mounted"; then command sleep 0.05; else SECONDS=$((SECONDS + 300)); fi; }
source ../../../deploy/kubernetes/rotate-secret.sh jatah`

// A pod that does not reload the Secret stops the script. Following its advice must lead to the end of the rotation.
func TestTheRotationScriptStopsForALatePodAndResumes(t *testing.T) {
	scale.SkipIfSmall(t)
	besideOthers(t)
	const first = "AAAAAAAAAAAAAAAAAAAAAA=="
	dir := t.TempDir()
	stored := writeFile(t, dir, "stored", first)
	node := startCluster(t, 1, "--secret-file", writeFile(t, dir, "mounted", first))[0]

	for _, run := range []struct{ lost, advice string }{
		{"1", "and run this script again"},
		{"3", "do not run this script again"},
	} {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", withoutKubernetes)
		cmd.Env = append(proctest.WithoutSettings(os.Environ()),
			"JATAH_ADDR="+node.http, "POD="+dir, "NODE="+strconv.Itoa(node.PID()), "LOST="+run.lost)
		out, err := cmd.CombinedOutput()
		if err == nil || !strings.Contains(string(out), run.advice) {
			t.Fatalf("step %s was lost: got %v and this, want a failure with %q:\n%s", run.lost, err, run.advice, out)
		}
		expect.Equal(t, "whether the run began a rotation", strings.Contains(string(out), "step 1 of 3"), run.lost == "1")
		writeFile(t, dir, "mounted", textOf(t, stored)) // as a restart of the pod would
	}
	if secrets := strings.Fields(textOf(t, stored)); len(secrets) != 1 || secrets[0] == first {
		t.Errorf("got the Secret %q, want only a new secret", secrets)
	}
}
