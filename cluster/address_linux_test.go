package cluster

import (
	"errors"
	"os/exec"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/netlab"
)

func TestAddressOfAHostWithDocker(t *testing.T) {
	lab, err := netlab.New("jatah-address", 1)
	if errors.Is(err, netlab.ErrUnavailable) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	defer lab.Close()
	for _, step := range []struct {
		change string
		join   []string
		want   string // "": an error
	}{
		{"ip link add docker0 up type bridge && ip addr add 172.17.0.1/16 dev docker0", []string{"10.77.1.2"},
			"10.77.1.2"},
		{"ip addr flush dev eth0 && ip addr add 203.0.113.1/24 dev eth0", []string{"203.0.113.2"}, "203.0.113.1"},
		{"true", nil, ""},
		{"ip route add default via 203.0.113.254", nil, "203.0.113.1"},
	} {
		if err := lab.In(1, func() {
			if out, err := exec.Command("sh", "-c", step.change).CombinedOutput(); err != nil {
				t.Fatalf("%s failed: %v: %s", step.change, err, out)
			}
			ip, err := firstAddress(Config{Join: step.join, host: thisHost{}})
			if wrong := err == nil && ip.String() != step.want; wrong || (err != nil) != (step.want == "") {
				t.Errorf("after %q: %v, %v; want %q", step.change, ip, err, step.want)
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
}
