package hybrid

import (
	"cmp"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// The reference model is one exact bucket for each key. An observer does not know when a change took effect, only
// between which two moments. So the model runs twice: an optimistic ledger has at least the tokens that a correct
// cluster has, and a pessimistic ledger has at most those.

// entry is a change of a key's usage at some moment from one time until another, in ns since the world began.
type entry struct {
	from, until time.Duration
	tokens      int64 // used, or returned if negative
	maxDebt     int64 // up to which the tokens count in a bucket, if that is above the usual cap
	undone      bool  // the tokens are only stranded in that time
}

func change(from, until time.Duration, tokens int64) entry {
	return entry{from: from, until: until, tokens: tokens}
}

// ledger replays the entries of a key in the way that is best for the key, or worst.
type ledger struct {
	rule       *bucket.Rule
	optimistic bool
	open       []entry // by the time at which they are applied
	settled    account // has the entries that are no longer open
}

func newLedger(rule *bucket.Rule, optimistic bool, entries []entry) *ledger {
	l := &ledger{rule: rule, optimistic: optimistic, open: slices.Clone(entries)}
	slices.SortStableFunc(l.open, func(a, b entry) int { return cmp.Compare(l.timeOf(a), l.timeOf(b)) })
	return l
}

// early says that an entry is applied at its first moment. Early usage refills sooner, and an early refund may be lost
// to the cap. So an optimistic ledger applies usage early and refunds late, and a pessimistic one does the opposite.
func (l *ledger) early(e entry) bool { return (e.tokens > 0) == l.optimistic }

func (l *ledger) timeOf(e entry) time.Duration {
	if l.early(e) {
		return e.from
	}
	return e.until
}

// at returns the account with all entries that have ended by now, and the sum of the late entries that have not, but
// begin by horizon. now must not go back from one call to the next.
func (l *ledger) at(now, horizon time.Duration) (a account, pending int64) {
	for ; len(l.open) > 0 && l.open[0].until <= now; l.open = l.open[1:] {
		l.apply(&l.settled, l.open[0])
	}
	a = l.settled
	a.Data = slices.Clone(a.Data)
	for _, e := range l.open {
		if e.until <= now {
			l.apply(&a, e)
		} else if e.from <= horizon && !l.early(e) {
			pending += e.tokens
		}
	}
	return a, pending
}

func (l *ledger) apply(a *account, e entry) {
	switch {
	case e.undone:
	case e.maxDebt > 0 && l.rule.IsBucket():
		a.State, _ = l.rule.ChargeLate(a.State, worldEpoch.Add(l.timeOf(e)), e.tokens, 0, e.maxDebt)
	default:
		a.add(l.rule, l.timeOf(e), e.tokens)
	}
}

// usage returns the tokens that count against the key now. See at for the times.
func (l *ledger) usage(now, horizon time.Duration) float64 {
	a, pending := l.at(now, horizon)
	return float64(l.rule.Limit()+pending) - l.rule.Tokens(a.State, worldEpoch.Add(now))
}

// leastUsage returns what counts against the key at every moment of an interval, in an optimistic ledger.
func (l *ledger) leastUsage(from, until time.Duration) float64 {
	a, pending := l.at(from-1, until) // changes at the same instant may have come later
	return float64(l.rule.Limit()+pending) - l.rule.Tokens(a.State, worldEpoch.Add(until))
}

// account is the state of an exact bucket.
type account struct{ bucket.State }

func (a *account) add(rule *bucket.Rule, at time.Duration, tokens int64) {
	if tokens > 0 {
		a.State = rule.Charge(a.State, worldEpoch.Add(at), tokens)
	} else {
		a.State = rule.Refund(a.State, worldEpoch.Add(at), -tokens, bucket.Taken{})
	}
}

// drain returns the most tokens that a flood gets from the account, from one time until another.
func (a *account) drain(rule *bucket.Rule, from, until time.Duration) (tokens int64) {
	for now := from; ; {
		if n := rule.Remaining(a.State, worldEpoch.Add(now)); n > 0 {
			a.add(rule, now, n)
			tokens += n
		}
		if now >= until {
			return tokens
		}
		now += min(until-now, max(10*ms, rule.Wait(a.State, worldEpoch.Add(now), 1)))
	}
}
