package checker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// Rule names one of the rules that hold in every run.
type Rule string

// The rules.
const (
	// OneDecider: at any moment, at most one node of a cluster decides for a partition. See [Deciders].
	OneDecider Rule = "one decider"
	// Exactness: until a fault touches a key, it gets the answers that a single bucket would give.
	Exactness Rule = "exactness"
	// OwnBucket: whoever admits a request, in a fault too, admits no more than its own bucket holds.
	OwnBucket Rule = "own bucket"
	// Conservation: after a fault, each admitted token counts once, unless it was lost with a process.
	Conservation Rule = "conservation"
	// Recovery: outside of faults, an owner or its escrow decides every call.
	Recovery Rule = "recovery"
	// PostedBalance: outside of faults, the balance that a slow quota shows lacks only recent usage, and less than a step.
	PostedBalance Rule = "posted balance"
)

// A Violation is a call that no correct cluster can have answered so.
type Violation struct {
	Rule        Rule
	Call        *Call
	Problem     string
	FalseDenial bool // for a request with several keys, that is wrong only if it holds for each of them
}

func (v Violation) String() string {
	return fmt.Sprintf("%s: %s at %.3f s", v.Rule, v.Problem, v.Call.To.Seconds())
}

// rounding is the error of the ledgers' arithmetic, in tokens.
const rounding = 1e-6

// Violations applies the rules to a history, and returns what breaks them, the earliest first.
func (h *History) Violations() []Violation {
	if len(h.Calls) == 0 {
		return nil
	}
	j := &judge{History: h, first: slices.MinFunc(h.Calls, bySending).From}
	for _, c := range h.Calls {
		if c.Fallback && !h.InFault(c.Span) {
			j.report(Recovery, c, "no owner has answered, although there was no fault")
		}
	}
	j.checkOwnBuckets()
	owned := j.where(func(c *Call) bool { return !c.Fallback && !h.split(Span{c.asOf(), c.departure().To}) })
	slices.SortStableFunc(owned, func(a, b *Call) int { return cmp.Compare(a.asOf(), b.asOf()) })
	for _, rule := range h.Meters {
		if c, extra := overdrawn(h.bestCase(rule), h.Excess, owned); c != nil {
			j.report(j.ruleOf(c), c, "%.2f tokens too many under %v", extra, rule)
		}
		j.checkMostTokens(rule, owned)
		j.checkEstimates(rule)
	}
	if h.Least != nil {
		j.checkLeastTokens(owned)
	}
	slices.SortStableFunc(j.found, func(a, b Violation) int { return cmp.Compare(a.Call.To, b.Call.To) })
	return j.found
}

func bySending(a, b *Call) int { return cmp.Compare(a.From, b.From) }

// judge collects the violations of one history.
type judge struct {
	*History
	first time.Duration // when the first call was sent
	found []Violation
}

func (j *judge) report(rule Rule, c *Call, format string, args ...any) {
	j.found = append(j.found, Violation{Rule: rule, Call: c, Problem: fmt.Sprintf(format, args...)})
}

func (h *History) where(wanted func(*Call) bool) []*Call {
	return slices.DeleteFunc(slices.Clone(h.Calls), func(c *Call) bool { return !wanted(c) })
}

// ruleOf returns the rule that an owner's answer must obey.
func (j *judge) ruleOf(c *Call) Rule {
	if j.recoveredAt(j.first, c.From) == untouched {
		return Exactness
	}
	return Conservation
}

// overdrawn returns the first admission among some calls that an optimistic ledger cannot cover, and what is missing.
func overdrawn(best *ledger, excess int64, calls []*Call) (*Call, float64) {
	calls = slices.DeleteFunc(slices.Clone(calls), func(c *Call) bool { return !c.admitted() || c.Tokens == 0 })
	slices.SortStableFunc(calls, func(a, b *Call) int { return cmp.Compare(a.departure().To, b.departure().To) })
	for _, c := range calls {
		now := c.departure().To
		if extra := -best.tokens(now, now, now) - float64(excess); extra > rounding {
			return c, extra
		}
	}
	return nil, 0
}

func (j *judge) checkOwnBuckets() {
	var seen []*Decider
	for _, c := range j.Calls {
		d := c.Decider
		if d == nil || !c.admitted() || slices.Contains(seen, d) {
			continue
		}
		seen = append(seen, d)
		own := j.where(func(c *Call) bool { return c.Decider == d })
		for _, rule := range d.Meters {
			if c, extra := overdrawn(j.bestCaseOf(d, rule), d.Excess, own); c != nil {
				j.report(OwnBucket, c, "%s has admitted %.2f tokens too many under %v", d.Name, extra, rule)
			}
		}
	}
}

// checkMostTokens checks that no answer shows more tokens than the key can have had. The calls are sorted by asOf.
func (j *judge) checkMostTokens(rule *bucket.Meter, calls []*Call) {
	best := j.bestCase(rule)
	for _, c := range calls {
		passedCheck := c.admitted() && c.Tokens == 0
		if !c.FromRecord || !passedCheck && !c.HasRemaining {
			continue
		}
		most := best.tokens(c.asOf()-1, c.To, c.To) + float64(j.Excess) // changes at the same instant may have come later
		if passedCheck && most <= -1 {
			j.report(j.ruleOf(c), c, "a check passes with a debt of %.2f tokens", -most)
		}
		if c.admitted() {
			most -= float64(c.Tokens)
		}
		if want := int64(max(0, most+rounding)) + j.Escrow; c.HasRemaining && c.Remaining > want {
			j.report(j.ruleOf(c), c, "got %d, want at most %d remaining", c.Remaining, want)
		}
	}
}

// checkEstimates applies the rule PostedBalance to the admissions that have a Lag.
func (j *judge) checkEstimates(rule *bucket.Meter) {
	calls := j.where(func(c *Call) bool {
		return c.Lag > 0 && c.admitted() && c.HasRemaining && !j.InFault(Span{c.From - c.Lag, c.To})
	})
	if len(calls) == 0 {
		return
	}
	slices.SortStableFunc(calls, func(a, b *Call) int { return cmp.Compare(a.From-a.Lag, b.From-b.Lag) })
	best := j.bestCase(rule)
	for _, c := range calls {
		most := best.tokens(c.From-c.Lag, c.To, c.To+j.RoundTrip) - float64(c.Tokens)
		if want := int64(max(0, most+rounding)) + max(0, j.Step-1); c.Remaining > want {
			j.report(PostedBalance, c, "got %d, want at most %d remaining", c.Remaining, want)
		}
	}
}

// checkLeastTokens checks that no answer shows fewer tokens than the key must have had. The calls are sorted by asOf.
func (j *judge) checkLeastTokens(calls []*Call) {
	var worst *ledger
	var recovered time.Duration
	for _, c := range calls {
		showsBalance := c.FromRecord && c.HasRemaining
		if !c.denied() && !showsBalance || j.InFault(Span{c.asOf(), c.To}) {
			continue
		}
		if at := j.recoveredAt(j.first, c.From); worst == nil || at != recovered {
			worst, recovered = j.worstCase(at), at
		}
		least := worst.tokens(c.asOf(), c.To, c.asOf()) - c.Margin // the ledger has the take itself
		if c.denied() && least >= float64(c.Tokens) {
			j.report(j.ruleOf(c), c, "a false denial with %.2f tokens", least)
			j.found[len(j.found)-1].FalseDenial = true
		}
		if want := int64(least-rounding) - j.Escrow; showsBalance && c.Remaining < want {
			j.report(j.ruleOf(c), c, "got %d, want at least %d remaining", c.Remaining, want)
		}
	}
}

// A Claim says that a node decides for a partition, by the membership view of one cluster and epoch.
type Claim struct {
	Node           string
	Partition      int
	Cluster, Epoch uint64
}

// Deciders applies the rule [OneDecider] to the claims of one moment. Views that are two epochs apart break the rule
// too, because a partition can have moved twice between them. Unless the network may be split, so do two clusters that
// decide for one partition.
func Deciders(claims []Claim, mayBeSplit bool) error {
	for i, a := range claims {
		for _, b := range claims[:i] {
			related := a.Cluster == b.Cluster
			farApart := related && (a.Epoch > b.Epoch+1 || b.Epoch > a.Epoch+1)
			if farApart || a.Partition == b.Partition && (related || !mayBeSplit) {
				return fmt.Errorf("%s: both %+v and %+v", OneDecider, a, b)
			}
		}
	}
	return nil
}
