package inspector

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/model"
)

func someStats() NodeStats {
	return NodeStats{Node: "n2", Ready: true, K: 3, Stats: FullStats{
		LeaseLapses: 41, Unavailable: 42, Panics: 43,
		Limits: []inspect.LimitStats{
			{Name: "api", Mode: model.Strict,
				Allowed: [hybrid.Sources]uint64{model.SourceLocal: 7, model.SourceAllow: 9},
				Denied:  [hybrid.Sources]uint64{model.SourceLocal: 8}, DryRun: 1, Keys: 2, Merged: 3, Permits: 4, Waited: 5},
			{Name: "idle"},
		},
		Forward: inspect.ForwardStats{Sent: 1, Resent: 2, TimedOut: 3, Unresponsive: 27, Canceled: 28, InFlight: 4,
			// concurrent waits add up
			Latency: inspect.Histogram{Bounds: []time.Duration{10, 20}, Counts: []uint64{5, 6, 7}, Sum: 2000 * 24 * time.Hour,
				Count: 18}},
		Members: 3, MembersFailed: 1, TrackedKeys: 11, HotKeys: 12, OwnedKeys: 13, LocalKeys: 14, Evictions: 15,
		Overflows: 16,
		Debt:      17, Pauses: 18,
		HandoffsIn: 19, HandoffsOut: 20, HandoffsLost: 21, PacketsIn: 22, PacketsOut: 23, BytesIn: 24,
		BytesOut: 25, Tick: 26,
		Rejoins: 29, RejoinErrors: 30, LookupErrors: 31,
	}}
}

// Another version may know more or fewer sources.
func TestStatsOfOtherVersions(t *testing.T) {
	var got inspect.LimitStats
	err := wire.Unmarshal(wire.Marshal(struct {
		Name            string
		Mode            int
		Allowed, Denied []uint64
		DryRun          uint64
	}{"api", 0, []uint64{1, 2, 3, 4, 5, 6, 7}, []uint64{8}, 9}), &got)
	expect.Is(t, "Unmarshal", err, nil)
	expect.Equal(t, "Allowed[1]", got.Allowed[1], 2)
	expect.Has(t, "statistics", got, expect.Values{"Denied": [hybrid.Sources]uint64{8}, "DryRun": 9})
}

func TestANodeThatDoesNotSayMaySaveItsState(t *testing.T) {
	p := standalone(t)
	col := New(p)
	expect.Equal(t, "a node without a directory", col.SavesNothing(t.Context()), true)
	p.Topics.Handle(unsavedTopic, nil)
	expect.Equal(t, "a node that does not answer", col.SavesNothing(t.Context()), false)
}

func TestStatsThatCannotBe(t *testing.T) {
	for name, spoil := range map[string]func(a *FullStats){
		"twice":     func(a *FullStats) { a.Limits[1].Name = "api" },
		"no name":   func(a *FullStats) { a.Limits[0].Name = "" },
		"long name": func(a *FullStats) { a.Limits[0].Name = strings.Repeat("x", maxLimitName+1) },
		"bounds":    func(a *FullStats) { a.Forward.Latency.Bounds = []time.Duration{20, 10} },
		"no bounds": func(a *FullStats) { a.Forward.Latency.Bounds = nil },
	} {
		s := someStats()
		spoil(&s.Stats)
		_, err := readStats("n2", wire.Marshal(&s))
		expect.Is(t, name, err, fanout.ErrBadResponse)
	}
}

func TestStatsOfAMemberThatCannotTell(t *testing.T) {
	col := New(standalone(t))
	col.parts.Topics.Handle(statsTopic, func(context.Context, string, []byte) ([]byte, error) { return []byte{0xc1}, nil })
	c, err := col.ClusterStats(t.Context())
	expect.Is(t, "an unreadable answer", err, nil)
	expect.Has(t, "an unreadable answer", c, expect.Values{"Nodes": nil, "Missing": []string{"n1"}})
}

func FuzzStatsResponse(f *testing.F) {
	s := someStats()
	f.Add(wire.Marshal(&s))
	f.Add(wire.Marshal(&NodeStats{}))
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := readStats("n2", b)
		if err != nil {
			expect.Is(t, "readStats", err, fanout.ErrBadResponse)
			return
		}
		again, err := readStats("n2", wire.Marshal(&got))
		expect.Is(t, "reading it again", err, nil)
		expect.Equal(t, "number of limits", len(again.Stats.Limits), len(got.Stats.Limits))
		expect.Equal(t, "number of latencies", again.Stats.Forward.Latency.Count, got.Stats.Forward.Latency.Count)
	})
}

// An answer fits even with thousands of limits, and includes the limits in use.
func TestStatsAreBounded(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	col := New(standalone(t))
	for i := range 6000 {
		l := define(t, col.parts, fmt.Sprintf("%s%05d", strings.Repeat("x", 59), i))
		if i == 5999 {
			hybrid.Take(t.Context(), l, "k", 1)
		}
	}
	b, err := col.handleStats(context.Background(), "n2", bytes.Repeat([]byte{0xc1}, 100))
	if err != nil || len(b) > fanout.MaxResponse {
		t.Fatalf("%d bytes, %v", len(b), err)
	}
	s, err := readStats("n1", b)
	if err != nil || len(s.Stats.Limits) < 2000 {
		t.Fatalf("got %d limits (%v), want at least 2000", len(s.Stats.Limits), err)
	}
	expect.Equal(t, "omitted limits", s.Omitted, 6000-len(s.Stats.Limits))
	expect.InRange(t, "limits that fit with the largest counters", len(s.Stats.Limits), 0, statsBytes/limitBytes)
	if last := s.Stats.Limits[len(s.Stats.Limits)-1]; !strings.HasSuffix(last.Name, "05999") ||
		Decisions(&last) != 1 {
		t.Errorf("the one that is used is not among them: the last is %+v", last)
	}
}
