//go:build system

package process

import (
	"os/exec"
	"testing"
	"time"

	"github.com/jatah-io/jatah/test/kit/substr"
)

// diagnosis is the answer of /v1/doctor.
type diagnosis struct {
	Findings []struct{ Check, Problem, Advice string }
}

// A firewall drops only UDP from n1 to n2. The doctor at n3 must name that direction.
func TestDoctorNamesAClosedDirection(t *testing.T) {
	besideOthers(t)
	r := startNetnsCluster(t, 3, "--expect", "3", "--limit", "api=100/min")
	err := r.lab.In(2, func() {
		drop := exec.Command("iptables", "-A", "INPUT", "-p", "udp", "-s", r.lab.Address(1, 1), "-j", "DROP")
		if out, err := drop.CombinedOutput(); err != nil {
			t.Errorf("iptables: %v: %s", err, out)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	var v diagnosis
	wait(t, "the diagnosis", func() bool {
		sleep(200 * time.Millisecond) // an answer is kept for a second
		v = diagnosis{}
		if err := r.nodes[2].server().read("/v1/doctor", &v); err != nil {
			return false
		}
		for _, f := range v.Findings {
			if f.Check == "packets" &&
				substr.InOrder(f.Problem, "UDP ... from n1 ... n2 ... TCP") &&
				substr.InOrder(f.Advice, "UDP ... "+r.nodes[0].server().bind+" ... "+r.nodes[1].server().bind) {
				return true
			}
		}
		return false
	})
	for _, f := range v.Findings {
		if f.Check == "packets" && substr.InOrder(f.Problem, "from n2") {
			t.Errorf("the other direction is open: %+v", f)
		}
	}
	t.Logf("%+v", v)
}
