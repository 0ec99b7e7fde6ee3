package checker

import (
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

func TestRules(t *testing.T) {
	daily, err := bucket.Parse("100/d")
	if err != nil {
		t.Fatal(err)
	}
	share := &Decider{Name: "a share", Bucket: Bucket{Meters: []*bucket.Meter{daily.Share(4, 0)}}}
	call := func(second, tokens int64, outcome Outcome, change ...func(*Call)) *Call {
		at := time.Duration(second) * time.Second
		c := &Call{Span: Span{at, at}, Tokens: tokens, Outcome: outcome}
		for _, f := range change {
			f(c)
		}
		return c
	}
	byShare := func(c *Call) { c.Fallback, c.Decider = true, share }
	refund := func(c *Call) { c.Kind = Refund }
	mayStay := func(c *Call) { c.MayStay = true }
	returns := func(c *Call) { c.MayReturn, c.Settled = true, 21*time.Second }
	shows := func(remaining int64) func(*Call) {
		return func(c *Call) { c.HasRemaining, c.Remaining, c.Lag = true, remaining, 2*time.Second }
	}
	fault := func(lost int64) []Fault { return []Fault{{Span: Span{10 * time.Second, 20 * time.Second}, Lost: lost}} }
	exact := []Fault{{Span: fault(0)[0].Span, Exact: true}}

	for name, c := range map[string]struct {
		faults []Fault
		calls  []*Call
		want   []Rule
	}{
		"the whole limit": {nil,
			[]*Call{call(1, 100, Allowed), call(2, 1, Denied)}, nil},
		"one token too many": {nil,
			[]*Call{call(1, 100, Allowed), call(2, 1, Allowed)}, []Rule{Exactness}},
		"one token too few": {nil,
			[]*Call{call(1, 99, Allowed), call(2, 1, Denied)}, []Rule{Exactness}},
		"an estimate lacks recent usage": {nil,
			[]*Call{call(1, 10, Allowed), call(3, 10, Allowed), call(4, 1, Allowed, shows(89))}, nil},
		"an estimate lacks older usage": {nil,
			[]*Call{call(1, 10, Allowed), call(4, 1, Allowed, shows(90))}, []Rule{PostedBalance}},
		"a refund is used": {nil,
			[]*Call{call(1, 100, Allowed), call(2, 5, Allowed, refund), call(3, 5, Allowed)}, nil},
		"a refund is lost": {nil,
			[]*Call{call(1, 100, Allowed), call(2, 5, Allowed, refund), call(3, 5, Denied)}, []Rule{Exactness}},
		"a later fault": {fault(All),
			[]*Call{call(1, 100, Allowed), call(2, 1, Allowed)}, []Rule{Exactness}},
		"an earlier fault": {fault(All),
			[]*Call{call(21, 100, Allowed), call(22, 1, Allowed)}, []Rule{Exactness}},
		"two owners": {fault(0),
			[]*Call{call(1, 100, Allowed), call(11, 100, Allowed)}, nil},
		"two owners that wait": {exact,
			[]*Call{call(1, 100, Allowed), call(11, 1, Allowed)}, []Rule{Exactness}},
		"a whole share": {fault(0),
			[]*Call{call(11, 25, Allowed, byShare), call(21, 75, Allowed)}, nil},
		"more than a share": {fault(0),
			[]*Call{call(11, 26, Allowed, byShare)}, []Rule{OwnBucket}},
		"a share is forgotten": {fault(0),
			[]*Call{call(11, 25, Allowed, byShare), call(21, 76, Allowed)}, []Rule{Conservation}},
		"a share counts twice": {fault(0),
			[]*Call{call(11, 25, Allowed, byShare), call(21, 75, Denied)}, []Rule{Conservation}},
		"an answer is lost": {fault(0),
			[]*Call{call(11, 25, Unknown, mayStay), call(21, 76, Denied)}, nil},
		"a failed take returns only itself": {fault(0),
			[]*Call{call(1, 100, Allowed), call(11, 100, Unknown, returns), call(22, 2, Allowed)}, []Rule{Conservation}},
		"so does one beyond the cap on debt": {exact,
			[]*Call{call(1, 100, Allowed), call(11, 1000, Unknown, returns), call(22, 2, Allowed)}, []Rule{Conservation}},
		"ten tokens are lost": {fault(10),
			[]*Call{call(1, 100, Allowed), call(21, 10, Allowed)}, nil},
		"eleven are lost": {fault(10),
			[]*Call{call(1, 100, Allowed), call(21, 11, Allowed)}, []Rule{Conservation}},
		"all are lost": {fault(All),
			[]*Call{call(1, 100, Allowed), call(21, 100, Allowed)}, nil},
		"no recovery": {fault(0),
			[]*Call{call(21, 1, Allowed, byShare)}, []Rule{Recovery}},
	} {
		h := History{Bucket: Bucket{Meters: []*bucket.Meter{daily}}, Least: daily, Faults: c.faults, Calls: c.calls}
		var got []Rule
		for _, v := range h.Violations() {
			got = append(got, v.Rule)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want violations of %q", name, h.Violations(), c.want)
		}
	}
}

// A key of 100/100s is emptied at 10 s, just after a take has failed. It has refilled 20 tokens at 30 s.
func TestAFailedTakeRefillsAtAnOwnerThatIsCutOff(t *testing.T) {
	rule, err := bucket.Parse("100/100s")
	if err != nil {
		t.Fatal(err)
	}
	const start, end, later = 10 * time.Second, 20 * time.Second, 30 * time.Second
	for name, c := range map[string]struct {
		outcome      Outcome
		tokens, want int64
	}{
		"the refill of the fault": {Unknown, 50, 30},
		"at most the take":        {Unknown, 3, 23},
		"a denial gains nothing":  {Denied, 50, 20},
	} {
		for _, taken := range []int64{c.want, c.want + 1} {
			h := History{Bucket: Bucket{Meters: []*bucket.Meter{rule}},
				Faults: []Fault{{Span: Span{start, end}, Exact: true}},
				Calls: []*Call{
					{Span: Span{start, start}, Tokens: c.tokens, Outcome: c.outcome, MayReturn: true, Settled: end},
					{Span: Span{start, start}, Tokens: 100, Outcome: Allowed},
					{Span: Span{later, later}, Tokens: taken, Outcome: Allowed},
				}}
			if got := h.Violations(); (len(got) > 0) != (taken > c.want) {
				t.Errorf("%s: got %v for a take of %d, want a limit of %d", name, got, taken, c.want)
			}
		}
	}
}

func TestDeciders(t *testing.T) {
	first := Claim{Node: "a", Partition: 1, Cluster: 1, Epoch: 5}
	for name, c := range map[string]struct {
		second             Claim
		mayBeSplit, broken bool
	}{
		"another partition":        {Claim{"b", 2, 1, 6}, false, false},
		"the same partition":       {Claim{"b", 1, 1, 5}, true, true},
		"two epochs apart":         {Claim{"b", 2, 1, 3}, true, true},
		"a second cluster":         {Claim{"b", 1, 2, 1}, false, true},
		"one in a split brain too": {Claim{"b", 1, 2, 1}, true, false},
	} {
		if err := Deciders([]Claim{first, c.second}, c.mayBeSplit); (err != nil) != c.broken {
			t.Errorf("%s: got %v, want an error: %t", name, err, c.broken)
		}
	}
}
