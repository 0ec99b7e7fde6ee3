package inspector

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// well is a node with nothing wrong.
func well() *healthReport {
	return &healthReport{Version: "v1", Addr: "10.0.0.1:7946", Protocol: 2, Members: []string{"n1", "n2"},
		PacketSize: 1400,
		Membership: &membershipStatus{Leader: "n1", Epoch: 4, Members: []string{"n1", "n2"}, Leased: true,
			Uptime: time.Minute}}
}

// Each case breaks one thing on n2, in a cluster of n1 and n2.
func TestFindingsOfANode(t *testing.T) {
	reach := cluster.LinkStatus{Packet: true, Full: true, Stream: true}
	for _, c := range []struct {
		name   string
		change func(w *review, c *healthReport)
		check  string // "": nothing is found
		note   bool
		want   string
	}{
		{"well", func(*review, *healthReport) {}, "", false, ""},
		{"a link to a former process", func(w *review, c *healthReport) {
			c.Process, w.reports["n1"].Links[0].Reach = 7, cluster.LinkStatus{}
		}, "", false, ""},
		{"clock", func(_ *review, c *healthReport) {
			c.ahead, c.uncertainty = -3*time.Second, 100*time.Millisecond
		}, "clock", false, "n2 ... 3s behind ... n1"},
		{"clock, as far as can be told", func(_ *review, c *healthReport) {
			c.ahead, c.uncertainty = 900*time.Millisecond, 450*time.Millisecond
		}, "", false, ""},
		{"step", func(_ *review, c *healthReport) { c.Step = -2 * time.Second }, "clock", false, "2s ahead ... back"},
		{"leap second", func(_ *review, c *healthReport) { c.Step = -1001 * time.Millisecond }, "", false, ""},
		{"forwards", func(_ *review, c *healthReport) { c.Forwards, c.ForwardsTimedOut = 2000, 300 },
			"forwards", true, "300 of 2000"},
		{"panics", func(_ *review, c *healthReport) { c.Panics = 2 }, "panics", false, "2 panics"},
		{"handoffs", func(_ *review, c *healthReport) { c.HandoffsLost = 1 }, "handoffs", true, "1 partition"},
		{"overrides", func(_ *review, c *healthReport) { c.UnusedOverrides = 1 }, "overrides", true, "1 override"},
		{"next zone", func(_ *review, c *healthReport) { c.Membership.Farthest = 3 * time.Millisecond }, "", false, ""},
		{"as far as lan allows", func(_ *review, c *healthReport) { c.Membership.Farthest = 10 * time.Millisecond },
			"", false, ""},
		{"too far for lan", func(_ *review, c *healthReport) {
			c.Membership.Farthest, c.Membership.FarthestMember = 11*time.Millisecond, "n1"
		}, "distance", false, "n2 to n1 ... 11ms ... overloaded ... cluster.profile ... wan"},
		{"another region", func(_ *review, c *healthReport) {
			c.Membership.Farthest, c.Membership.WAN = 140*time.Millisecond, true
		}, "distance", true, "n2 ... 140ms"},
		{"too far for leases", func(_ *review, c *healthReport) {
			c.Membership.Farthest, c.Membership.WAN = 300*time.Millisecond, true
		}, "distance", false, "n2 ... 300ms ... Leases"},
		{"far, with longer leases", func(_ *review, c *healthReport) {
			c.Membership.Farthest, c.Membership.Tick, c.Membership.WAN = 300*time.Millisecond, 200*time.Millisecond, true
		}, "distance", true, "n2 ... 300ms"},
		{"few forwards", func(_ *review, c *healthReport) { c.Forwards, c.ForwardsTimedOut = 20, 15 }, "", false, ""},
		{"flood", func(_ *review, c *healthReport) { c.MemoryFull, c.Flooded = true, "daily" }, "memory", false, `"daily"`},
		{"state", func(_ *review, c *healthReport) {
			c.StateFailures = 3
		}, "state", false, "3 times"},
		{"version", func(_ *review, c *healthReport) {
			c.Version = "v2"
		}, "versions", true, "n1: v1, protocol 2; n2: v2, protocol 2"},
		{"unknown version", func(_ *review, c *healthReport) { c.Version = "" }, "", false, ""},
		{"a server built without a version", func(_ *review, c *healthReport) { c.Version = "devel" }, "", false, ""},
		{"unknown version of another protocol", func(_ *review, c *healthReport) { c.Version, c.Protocol = "", 3 },
			"versions", true, "n1: v1, protocol 2; n2: an unknown version, protocol 3"},
		{"a server without a limit", func(w *review, _ *healthReport) {
			w.reports["n1"].Limits = map[string]string{"api": "a"}
		}, "limits", false, "api ... not on n2"},
		{"an instance that is about to learn the limits, and has one of its own", func(w *review, c *healthReport) {
			w.reports["n1"].Limits = map[string]string{"api": "a", "new": "a"}
			c.Limits, c.IsInstance = map[string]string{"api": "b", "own": "a"}, true
		}, "", false, ""},
		{"instances whose own limits differ", func(w *review, c *healthReport) {
			c.Limits, c.IsInstance = map[string]string{"own": "a"}, true
			w.reports["n3"] = &healthReport{Protocol: 2, Limits: map[string]string{"own": "b"}, IsInstance: true}
			c.Quotas, w.reports["n3"].Quotas = map[string]string{"own": "5/s"}, map[string]string{"own": "9/s"}
		}, "limits", false, "own ... n2 (5/s), another on n3 (9/s)"},
		{"a far instance without settings", func(w *review, c *healthReport) {
			w.reports["n1"].Membership.Tick, w.reports["n1"].Membership.WAN = 200*time.Millisecond, true
			c.Membership.Farthest, c.IsInstance = 300*time.Millisecond, true
		}, "distance", true, "n2 ... 300ms"},
		{"an instance that has yet to dial a new server", func(w *review, c *healthReport) {
			c.IsInstance, c.Unconnected, w.reports["n1"].Membership.Uptime = true, []string{"n1"}, time.Second
		}, "", false, ""},
		{"instances behind one proxy", func(w *review, _ *healthReport) {
			for i := range w.info.Members {
				w.info.Members[i].Addr, w.info.Members[i].IsInstance = "a:1", true
			}
		}, "", false, ""},
		{"view", func(_ *review, c *healthReport) {
			c.Members = []string{"n2"}
		}, "views", false, "n1 ... not seen ... n2"},
		{"TCP", func(_ *review, c *healthReport) {
			c.Links[0].Reach.Stream = false
		}, "streams", false, "TCP ... n2 to n1"},
		{"unresponsive", func(_ *review, c *healthReport) {
			c.Links[0].Unresponsive = 4 * time.Second
		}, "unresponsive", false, "n1 ... n2 ... 4s"},
		{"not ready", func(w *review, _ *healthReport) { w.info.Ready, w.info.Reason = false, "leaving" }, "members", false,
			"not ready ... leaving"},
		{"no leader", func(_ *review, c *healthReport) { c.Membership.Leader, c.Membership.Leased = "", false },
			"leader", false, "n2"},
		{"no lease", func(_ *review, c *healthReport) { c.Membership.Leased = false },
			"lease", false, "n2 ... no lease ... n1"},
		{"backups", func(_ *review, c *healthReport) { c.Membership.UnderReplicated = 7 },
			"backups", false, "n2 ... 7 partitions ... backup"},
		{"lapses", func(_ *review, c *healthReport) { c.Membership.Lapses = 5 }, "lease", true, "5 times ... 1m0s"},
		{"few lapses", func(_ *review, c *healthReport) { c.Membership.Lapses = 4 }, "", false, ""},
		{"rare lapses", func(_ *review, c *healthReport) {
			c.Membership.Lapses, c.Membership.Uptime = 9, 24*time.Hour
		}, "", false, ""},
		{"outside", func(w *review, c *healthReport) {
			w.reports["n1"].Membership.Members, c.Membership = []string{"n1"}, &membershipStatus{}
		}, "membership", false, "n2 ... not admitted"},
		{"tables", func(_ *review, c *healthReport) { c.Membership.Epoch, c.Membership.Members = 1, []string{"n2"} },
			"membership", false, "n1: n1 and n2 (after change 4); n2: n2 (after change 1)"},
		{"two nodes", func(w *review, _ *healthReport) { w.info.Epoch = 4 }, "two_nodes", true, "third peer or server"},
		{"two stateful nodes", func(w *review, _ *healthReport) { w.info.Epoch, w.info.K, w.info.Instances = 4, 300, 298 },
			"two_nodes", true, "third peer or server"},
		{"too few stateful nodes", func(w *review, _ *healthReport) {
			w.info.Epoch, w.info.K, w.info.Instances, w.expect = 4, 300, 297, 5
		}, "members", false, "3 of the 5"},
		{"on its own", func(_ *review, c *healthReport) { c.IsInstance, c.Membership.Leased = true, false },
			"instances", false, "n2 ... on its own"},
		{"a new instance", func(_ *review, c *healthReport) { c.IsInstance, c.Membership = true, &membershipStatus{} },
			"", false, ""},
		{"one address", func(w *review, _ *healthReport) { w.info.Members[0].Addr, w.info.Members[1].Addr = "a:1", "a:1" },
			"addresses", false, "n1 and n2 ... a:1"},
		{"failed", func(w *review, _ *healthReport) { w.info.Members[1].State = inspect.Failed },
			"members", false, "not taken over"},
		{"missing", func(w *review, _ *healthReport) {
			w.missing = []string{"n3"}
		}, "members", false, "n3 ... not responded ... n1"},
	} {
		w := review{self: "n1", info: inspect.Info{Ready: true, K: 2,
			Members: []inspect.MemberInfo{{Name: "n1", State: inspect.Alive, InView: true},
				{Name: "n2", State: inspect.Alive, InView: true}}},
			reports: map[string]*healthReport{"n1": well(), "n2": well()}}
		w.reports["n1"].Links = []link{{To: "n2", Addr: "10.0.0.2:7946", Reach: reach}}
		w.reports["n2"].Links = []link{{To: "n1", Addr: "10.0.0.1:7946", Reach: reach}}
		c.change(&w, w.reports["n2"])
		got := w.findings()
		wantFinding(t, c.name, got, c.note, c.want)
		for _, f := range got {
			expect.Equal(t, c.name+": check", f.Check, c.check)
			expect.Equal(t, c.name+": order of the nodes", f.Nodes, slices.Sorted(slices.Values(f.Nodes)))
		}
	}
}

func TestADifferentLimitIsANoteOnlyDuringADeployment(t *testing.T) {
	const young, old = time.Minute, 61 * time.Minute
	node := func(role, quota string, uptime time.Duration) *healthReport {
		r := &healthReport{Membership: &membershipStatus{Uptime: uptime}, IsInstance: role == "instance"}
		if quota != "" {
			r.Limits, r.Quotas = map[string]string{"api": quota}, map[string]string{"api": quota}
			r.Defaults = map[string]bool{"api": role == "peer" || role == "instance"}
			r.Adopted = map[string]bool{"api": role == "adopter"}
		}
		return r
	}
	adopter := node("adopter", "5/s", old)
	type nodes = []*healthReport
	for name, c := range map[string]struct {
		nodes nodes
		note  bool
		want  string
	}{
		"a canary": {nodes{node("peer", "5/s", old), node("peer", "9/s", young)}, true,
			"n1 (5/s), another on n2 (9/s) ... owner (n1), until ... deployment"},
		"a forgotten canary": {nodes{node("peer", "5/s", old), node("peer", "9/s", old)}, false, "same definition"},
		"a deployment beside one": {nodes{node("peer", "5/s", old), node("peer", "9/s", old), node("peer", "7/s", young)},
			false, "same definition"},
		"a new limit":     {nodes{node("peer", "", old), node("peer", "9/s", young)}, true, "not on n1 ... deployment"},
		"two programs":    {nodes{node("peer", "", old), node("peer", "9/s", old)}, false, "not on n1 ... Config.Servers"},
		"files":           {nodes{node("server", "5/s", young), node("server", "9/s", young)}, false, "same definition"},
		"a file lacks it": {nodes{node("server", "", young), node("server", "9/s", young)}, false, "not on n1"},
		"a new instance": {nodes{adopter, node("instance", "5/s", old), node("instance", "9/s", young)}, true,
			"api (5/s) ... n3 ... until most ... deployment"},
		"the last old instance": {nodes{adopter, node("instance", "5/s", young), node("instance", "9/s", old)}, true, "n3"},
		"a forgotten instance":  {nodes{adopter, node("instance", "5/s", old), node("instance", "9/s", old)}, false, "n3"},
		"never adopted":         {nodes{adopter, node("instance", "9/s", old)}, false, "n2"},
	} {
		w := review{reports: map[string]*healthReport{},
			info: inspect.Info{Members: []inspect.MemberInfo{{Name: "n1", Partitions: 271}, {Name: "n2"}}}}
		for i, r := range c.nodes {
			w.reports[fmt.Sprint("n", i+1)] = r
		}
		w.checkLimits()
		wantFinding(t, name, w.out, c.note, c.want)
	}
}

// Peers own keys only as far as the load needs it, so any number of them is fine.
func TestFindingOfManyServers(t *testing.T) {
	for servers, want := range map[int]string{0: "", 10: "", 11: "11 servers ... cluster.servers"} {
		w := review{reports: map[string]*healthReport{}}
		for i := range 30 {
			w.reports[fmt.Sprint("n", i)] = &healthReport{IsServer: i < servers}
		}
		w.checkManyServers()
		wantFinding(t, fmt.Sprint(servers, " servers"), w.out, true, want)
	}
}

// wantFinding checks that there is exactly one finding, which states the wanted facts. An empty want means none.
func wantFinding(t *testing.T, what string, got []inspect.Finding, note bool, want string) {
	t.Helper()
	switch {
	case want == "":
		expect.Equal(t, what+": findings", got, nil)
	case len(got) != 1, got[0].Advice == "":
		t.Errorf("%s: got %+v, want one finding with advice", what, got)
	case got[0].Note != note, !expect.InOrder(got[0].Problem+" "+got[0].Advice, want):
		t.Errorf("%s: got %+v, want Note = %t and %q", what, got[0], note, want)
	}
}

// Problems come before notes, and findings beyond the bound are only counted.
func TestManyFindingsOfAKindAreCounted(t *testing.T) {
	all := []inspect.Finding{{Check: "clock", Note: true}}
	for range maxFindings + 5 {
		all = append(all, inspect.Finding{Check: "packets"})
	}
	all = append(all, inspect.Finding{Check: "limits"})
	got := ordered(all)
	if len(got) != maxFindings+3 {
		t.Fatalf("got %d findings, want %d", len(got), maxFindings+3)
	}
	expect.Equal(t, "the first check", got[0].Check, "limits")
	expect.Equal(t, "the last finding is a note", got[len(got)-1].Note, true)
	if summary := got[1+maxFindings].Problem; !strings.Contains(summary, "5 more") {
		t.Errorf("got the summary %q, want 5 more", summary)
	}
}

// All callers within a second share one examination, even while it runs.
func TestAnExaminationIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e Shared[healthReport]
		var made atomic.Int64
		buildReport := func(context.Context) (healthReport, error) {
			time.Sleep(100 * time.Millisecond)
			return healthReport{Forwards: uint64(made.Add(1))}, nil
		}
		ask := func(want uint64) {
			if c, err := e.Do(t.Context(), isRecent, doctorTimeout, buildReport); err != nil || c.Forwards != want {
				t.Errorf("examination %d, want %d (%v)", c.Forwards, want, err)
			}
		}
		for range 3 {
			go ask(1)
		}
		ask(1)
		time.Sleep(800 * time.Millisecond)
		ask(1)
		time.Sleep(200 * time.Millisecond)
		ask(2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		time.Sleep(time.Second)
		if _, err := e.Do(ctx, isRecent, doctorTimeout, buildReport); err == nil {
			t.Error("a caller whose time is over waits on")
		}
		synctest.Wait()
		time.Sleep(time.Second)
	})
}

func TestClocksAreComparedAtTheMiddle(t *testing.T) {
	sent := time.Now()
	c := healthReport{Took: 2 * time.Second, Wall: sent.Add(2*time.Second + 50*time.Millisecond + time.Minute).UnixNano()}
	c.compareClock(sent, sent.Add(2*time.Second+100*time.Millisecond))
	if off := (c.ahead - time.Minute).Abs(); off > time.Millisecond || c.uncertainty != 50*time.Millisecond {
		t.Errorf("%v ahead, give or take %v", c.ahead, c.uncertainty)
	}
}

// Padding and unknown fields are ignored. Other bad input is an error.
func TestACheckupOfALaterVersionIsRead(t *testing.T) {
	b, err := json.Marshal(well())
	if err != nil {
		t.Fatal(err)
	}
	later := append([]byte(`{"Novel":[{"x":1}],`), b[1:]...)
	c, err := readReport(append(later, slices.Repeat([]byte{' '}, 2000)...))
	if err != nil {
		t.Fatal(err)
	}
	expect.Has(t, "checkup", c, expect.Values{"PacketSize": 1400, "Members": well().Members})
	for _, bad := range []string{"", "{", `{"Links":7}`, "[]"} {
		if _, err := readReport([]byte(bad)); err == nil {
			t.Errorf("%q is read", bad)
		}
	}
}

// Different definitions have different digests. Unused fields do not matter.
func TestDigestsTellDefinitionsApart(t *testing.T) {
	a := spec.Spec{Name: "api", Rate: bucket.Per(5, time.Minute),
		Overrides: []spec.Override{{Key: "vip", Rate: bucket.Per(1, time.Second)}}}
	b := a
	b.Overrides = []spec.Override{{Key: "vip", Rate: bucket.Per(2, time.Second)}}
	same := a
	same.Costs, same.Plans = map[string]int64{}, map[string]spec.Quota{}
	expect.Equal(t, "digest with empty maps", digestLimit(same), digestLimit(a))
	for _, other := range []spec.Spec{b, {Name: "api", Rate: a.Rate}} {
		if digestLimit(other) == digestLimit(a) {
			t.Errorf("%+v has the same digest as %+v", other, a)
		}
	}
}
