package hybrid_test

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	. "github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/testkit/checker"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// pauseKeys pauses keys that are in use, whatever else their users do with them.
func (c *client) pauseKeys() {
	for ; c.loaded; c.sleep(c.exponential(400 * ms)) {
		candidates := slices.DeleteFunc(slices.Clone(c.keys), func(k *simKey) bool {
			recent := len(k.history) > 0 && lastOf(k.history).sent > c.now-2*tick
			return !recent || !slices.Contains(c.offered, k.limit) || !k.limit.supportsPause()
		})
		if len(candidates) > 0 {
			k, longest := pick(c.simulation, candidates), pick(c.simulation, []time.Duration{300 * ms, 2 * sec, 6 * sec})
			c.spawn(func(c *client) { c.pause(k, 1+c.uniform(longest)) })
		}
	}
}

// supportsPause says that a limit is a bucket with one rate that is not slow. A guaranteed rate is another bucket.
func (l *simLimit) supportsPause() bool {
	isBucket := l.lower.Linear() && l.Algorithm != BurstAverage && !l.permits()
	return isBucket && l.lower.Retention() <= time.Minute && l.Mode != Split && l.guarantee == nil
}

// pause pauses a key, and sends it some requests at once and until the end. To the ledgers, a pause is a charge that
// may have happened: of the burst, and of the refill until the pause ends, which the owner may round up by a tick.
func (c *client) pause(k *simKey, d time.Duration) {
	op := &operation{kind: checker.Charge, what: "pause for " + d.String(), keys: []*simKey{k}, sent: c.now, pause: d}
	op.tokens = k.upper[0].Limit() + int64(math.Ceil(k.upper[0].PerSecond()*(d+tick).Seconds()))
	k.history = append(k.history, op)
	c.attempt(op, func(ctx context.Context, n *simNode) Decision {
		err := Pause(ctx, n.handle(k), k.name, d)
		return Decision{OK: err == nil, Err: err}
	})
	for _, within := range []time.Duration{ms, ms, tick, d, d, d} {
		c.after(1+c.uniform(within), func() { c.request(k) })
	}
}

// brokenPauses applies the rule of pauses to a key.
func (s *simulation) brokenPauses(k *simKey, h checker.History) (found []checker.Violation) {
	if k.limit.Queued() { // the ledgers count its places, but a pause concerns departures
		h.Calls = slices.Clone(h.Calls)
		for i, c := range h.Calls {
			if op, isCall := c.Tag.(*operation); isCall {
				h.Calls[i] = new(*c)
				h.Calls[i].Delay = op.part(k).Delay
			}
		}
	}
	for _, op := range k.history {
		if op.pause > 0 && op.result.OK {
			span := checker.Span{From: op.sent, To: op.done}
			found = append(found, h.During(checker.Pause{Span: span, Until: s.endOfPause(k, op)})...)
		}
	}
	return found
}

// endOfPause returns the earliest time at which a pause may have ended.
func (s *simulation) endOfPause(k *simKey, pause *operation) time.Duration {
	end := pause.sent + pause.pause - s.roundTrip() // a record that moves is dated by an estimate of its sender's clock
	for _, op := range k.history {
		mayBeLater := op.done >= pause.sent || op.result.Err != nil && op.done+requestTimeout >= pause.sent
		if op.what == "reset" && mayBeLater {
			end = min(end, op.sent)
		}
	}
	for _, f := range s.incidents {
		if s.mayLoseRecords(f) && f.overlaps(pause.sent, end) {
			end = min(end, f.from)
		}
	}
	return end
}

// The owner still has its lease, but its successor would never learn of the pause.
func TestAnIsolatedOwnerAcknowledgesNoPause(t *testing.T) {
	w := quiet(t, 3, 0, testSpec(10, 100))
	o, _, _ := w.roles("k")
	w.isolate(o)
	o.takeSync("k", 50) // so that the owner finds its backup unresponsive
	w.sleep(3 * tick)
	expect.Is(t, "Pause", Pause(o.ctx(), o.limit, "k", time.Minute), ErrNoAnswer)
}
