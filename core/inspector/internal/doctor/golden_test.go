package doctor

import (
	"encoding/json"
	"testing"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/test/kit/golden"
)

func TestGoldenOfACheckup(t *testing.T) {
	want := &healthReport{Version: "v0.1.0", Addr: "a:1", Protocol: 13, Members: []string{"n1"},
		Limits: map[string]string{"api": "digest"}, Settings: map[string]string{"grace": "1s"},
		Links: []link{{To: "n2", Addr: "b:2", Reach: cluster.LinkStatus{Packet: true, Full: true, Stream: true},
			Received: 2, Unresponsive: 3}},
		Membership: &membershipStatus{Leader: "n1", Epoch: 1, Members: []string{"n1"}, Leased: true, Lapses: 2,
			Uptime: 3},
		Wall: 4, Took: 5, Step: 6, PacketSize: 7, Forwards: 16,
		ForwardsTimedOut: 17, StateFailures: 18}
	now, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	golden.Read(t, "checkup", now, want, readReport)
	golden.Read(t, "checkup", now, want, func(b []byte) (*healthReport, error) {
		return readReport(append([]byte(`{"Later":[1],`), b[1:]...))
	})

	want.Membership.Loss = inspect.Loss{Partitions: 1, At: 2}
	if now, err = json.Marshal(want); err != nil {
		t.Fatal(err)
	}
	golden.Read(t, "checkup-loss", now, want, readReport)

	want.Membership.FarthestMember, want.Membership.WAN = "n2", true
	if now, err = json.Marshal(want); err != nil {
		t.Fatal(err)
	}
	golden.Read(t, "checkup-profile", now, want, readReport)

	want.LateOwners = []string{"n2"}
	if now, err = json.Marshal(want); err != nil {
		t.Fatal(err)
	}
	golden.Read(t, "checkup-late", now, want, readReport)

	want.Quotas = map[string]string{"api": "5/s"}
	if now, err = json.Marshal(want); err != nil {
		t.Fatal(err)
	}
	golden.Read(t, "checkup-quotas", now, want, readReport)
}
