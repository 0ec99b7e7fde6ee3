package checker

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// The reference model is one exact bucket for each key. An observer does not know when a change took effect, only
// between which two moments. So the model runs twice: an optimistic ledger has at least the tokens that a correct
// cluster has, and a pessimistic ledger has at most those.

// entry is a change of a key's usage at some moment of a span.
type entry struct {
	Span
	tokens int64 // used, or returned if negative
	held   bool  // the tokens are only unavailable during the span
	loss   bool  // the key's debt is dropped too, because not every way of counting late usage adds debt
	spared int64 // of a loss: the debt that stays, because refunds of failed takes will pay it
	inFull bool  // the cap on debt does not apply, because it would forgive tokens that are then refunded
}

// ledger replays the entries of a key in the way that is best for the key, or worst.
type ledger struct {
	epoch      clock.Instant
	rule       *bucket.Meter
	optimistic bool
	total      int64         // the tokens of all entries, which no debt can exceed
	reach      time.Duration // the longest span of a late entry
	open       []entry       // by the time at which they are applied
	settled    bucket.State  // has the entries that are no longer open
}

// newLedger takes ownership of entries.
func newLedger(epoch clock.Instant, rule *bucket.Meter, optimistic bool, entries []entry) *ledger {
	l := &ledger{epoch: epoch, rule: rule, optimistic: optimistic, open: entries}
	slices.SortStableFunc(l.open, func(a, b entry) int { return cmp.Compare(l.timeOf(a), l.timeOf(b)) })
	for _, e := range entries {
		l.total += max(0, e.tokens)
		l.reach = max(l.reach, l.timeOf(e)-e.From)
	}
	return l
}

// early says that an entry is applied at its first moment. Early usage refills sooner, and an early refund may be lost
// to the cap. So an optimistic ledger applies usage early and refunds late, and a pessimistic one does the opposite.
func (l *ledger) early(e entry) bool { return (e.tokens > 0) == l.optimistic }

func (l *ledger) timeOf(e entry) time.Duration {
	if l.early(e) {
		return e.From
	}
	return e.To
}

// tokens returns the key's balance at the time at. It has all entries that have ended by now, and in full the late
// entries that have not, but begin by horizon. now must not go back from one call to the next.
func (l *ledger) tokens(now, horizon, at time.Duration) float64 {
	for ; len(l.open) > 0 && l.open[0].To <= now; l.open = l.open[1:] {
		l.settled = l.apply(l.settled, l.open[0])
	}
	state, pending := l.settled, int64(0)
	state.Data = slices.Clone(state.Data)
	for _, e := range l.open {
		if l.timeOf(e) > horizon+l.reach { // neither this entry nor a later one has begun
			break
		}
		if e.To <= now {
			state = l.apply(state, e)
		} else if e.From <= horizon && !l.early(e) {
			pending += e.tokens
		}
	}
	return l.rule.Tokens(state, l.epoch.Add(at)) - float64(pending)
}

func (l *ledger) apply(s bucket.State, e entry) bucket.State {
	at := l.epoch.Add(l.timeOf(e))
	switch {
	case e.held:
	case e.loss && e.tokens == -All:
		s = bucket.State{}
	case e.loss:
		debt := int64(max(0, math.Ceil(-l.rule.Tokens(s, at))-float64(e.spared)))
		s = l.rule.Refund(s, at, debt-e.tokens, bucket.Taken{})
	case e.tokens <= 0:
		s = l.rule.Refund(s, at, -e.tokens, bucket.Taken{})
	case (e.inFull || !l.optimistic) && l.rule.IsBucket(): // mode hybrid raises the cap on debt
		s, _ = l.rule.ChargeLate(s, at, e.tokens, 0, l.total)
	default:
		s = l.rule.Charge(s, at, e.tokens)
	}
	return s
}

// bestCase returns the optimistic ledger of one rate of the whole key.
func (h *History) bestCase(rule *bucket.Meter) *ledger {
	entries := make([]entry, 0, len(h.Calls)+len(h.Faults))
	for _, c := range h.Calls {
		returned := entry{Span: Span{c.From, c.settled()}, tokens: -c.Tokens}
		switch {
		case c.Tokens == 0:
		case c.admitted() && c.Fallback:
			entries = append(entries, entry{Span: Span{c.departure().From, c.settled() + c.Delay}, tokens: c.Tokens})
		case c.admitted():
			entries = append(entries, entry{Span: c.departure(), tokens: c.Tokens, inFull: true})
		case c.Kind == Charge && c.Outcome == Allowed:
			entries = append(entries, entry{Span: Span{c.From, h.answeredBy(c.settled())}, tokens: c.Tokens})
		case c.Kind == Refund:
			entries = append(entries, returned)
		case c.MayReturn && rule.Linear(): // the tokens refill while they are taken, and then return in full
			entries = append(entries, entry{Span: Span{c.From, c.From}, tokens: c.Tokens, inFull: true}, returned)
		case c.MayReturn && rule.WindowEnd(h.Epoch.Add(c.From)) <= h.Epoch.Add(returned.To): // they return in the next one
			entries = append(entries, returned)
		}
	}
	for _, f := range h.Faults {
		if !f.Exact {
			loss := entry{Span: Span{f.To, f.To}, tokens: -f.Lost, loss: true}
			for _, c := range h.Calls {
				if c.MayReturn && rule.Linear() && c.From <= f.To && f.To < c.settled() {
					loss.spared += c.Tokens
				}
			}
			entries = append(entries, loss)
		} else if rule.Linear() {
			entries = append(entries, h.refilledApart(f, rule))
		}
	}
	return newLedger(h.Epoch, rule, true, entries)
}

// refilledApart returns what a key can gain from the failed takes of an exact fault. An owner that is cut off may have
// counted them in a record that no other node has. That record refills beside the one of the next owner until the two
// are merged, and the takes are then refunded in full. So up to their tokens, the refill of that time counts twice.
// That record is full after one burst.
func (h *History) refilledApart(f Fault, rule *bucket.Meter) entry {
	span, tokens := Span{f.To, f.To}, int64(0)
	for _, c := range h.Calls {
		if c.MayReturn && c.Outcome == Unknown && f.Meets(c.Span) {
			span.From = min(span.From, c.From)
			tokens += c.Tokens
		}
	}
	refill := int64(math.Ceil(rule.PerSecond() * (span.To - span.From).Seconds()))
	return entry{Span: span, tokens: -min(tokens, refill, rule.Limit())}
}

// answeredBy returns when the calls that were sent before a time have all been answered. They may precede a charge.
func (h *History) answeredBy(sent time.Duration) time.Duration {
	last := sent
	for _, c := range h.Calls {
		if c.From <= sent {
			last = max(last, c.departure().To+1)
		}
	}
	return last
}

// bestCaseOf returns the optimistic ledger of one rate of a decider. It may get back what others have admitted.
func (h *History) bestCaseOf(d *Decider, rule *bucket.Meter) *ledger {
	var entries []entry
	for _, c := range h.Calls {
		switch {
		case c.Tokens == 0:
		case c.admitted() && c.Decider == d:
			entries = append(entries, entry{Span: c.departure(), tokens: c.Tokens})
		case c.Kind == Refund, c.MayReturn && (d.Node == nil || d.Node == c.Node):
			entries = append(entries, entry{Span: Span{c.From, c.settled()}, tokens: -c.Tokens})
		}
	}
	return newLedger(h.Epoch, rule, true, entries)
}

// worstCase returns the pessimistic ledger for the time after a recovery. Usage may have reached the owner as late as
// that, and any refund may have been lost.
func (h *History) worstCase(recovered time.Duration) *ledger {
	entries := make([]entry, 0, len(h.Calls))
	for _, c := range h.Calls {
		e := entry{Span: Span{c.From, max(c.settled(), recovered)}, tokens: c.Tokens}
		switch {
		case c.Tokens == 0:
			continue
		case c.Kind == Refund && c.Outcome == Allowed && recovered == untouched:
			entries = append(entries, entry{Span: e.Span, tokens: -c.Tokens})
		case c.admitted(), c.Kind == Charge:
			entries = append(entries, e)
		}
		if c.MayStay || c.MayReturn {
			e.held = !c.MayStay && c.From > recovered
			entries = append(entries, e)
		}
	}
	return newLedger(h.Epoch, h.Least, false, entries)
}
