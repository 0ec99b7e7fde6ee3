package credit

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// longest is a wait that can be added to a time.
const longest = time.Duration(math.MaxInt64 / 4)

// refusal is the owner's last refusal. The node repeats it for about a tick, so a flood is refused in memory.
type refusal struct {
	cost, remaining int64
	step            float64 // see Entry.step
	at, stale       int64
	fitsAt, fullAt  int64
	pacedUntil      int64        // the node does not ask again before
	renewing        atomic.Bool  // one request has gone to the owner since stale
	asked           atomic.Int64 // tokens of a flood that have been asked for since at
}

// Refuse remembers a refusal of n tokens that were asked for at the time sent, and returns the wait to name.
// With pace, a node that is refused again and again makes a pause before it asks again.
func (e *Entry) Refuse(t *owner.Policy, n int64, d *owner.Decision, pace bool, sent, now int64) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.policy.Load() != t || sent < e.invalidatedAt || max(d.Wait, d.ResetAfter) > longest {
		return d.Wait
	}
	r := &refusal{cost: n, remaining: max(0, d.Free), step: math.Float64frombits(e.step.Load()),
		at: now, stale: now + e.cfg.Tick, fitsAt: now + int64(d.Wait), fullAt: now + int64(d.ResetAfter)}
	if pace && now < e.refusedAt+2*e.cfg.Tick {
		r.pacedUntil = now + int64(min(float64(e.cfg.Tick), longestPause(t)))
	}
	e.refusedAt = now
	e.refusal.Store(r)
	return time.Duration(max(r.fitsAt, r.pacedUntil) - now)
}

// longestPause returns how long a node may refuse a flood without asking, in ns. A bucket keeps the tokens that refill
// meanwhile. A sliding window loses those that become free just before its end, so other rules get a shorter pause.
func longestPause(t *owner.Policy) float64 {
	refill := float64(t.Rule.Limit()) / t.Rule.PerSecond() * float64(time.Second)
	if t.Rule.Linear() {
		return refill / 4
	}
	return refill / 32
}

// Forget drops the refusal, because the key has changed. It stays after a take that refusal.asked has counted.
func (e *Entry) Forget(op owner.Op) {
	if r := e.refusal.Load(); r != nil && (op != owner.Take || r.asked.Load() == 0 || r.step == 0) {
		e.refusal.Store(nil)
	}
}

// Invalidate drops the refusal, because the key has got tokens back. Refusals that are under way are not remembered.
func (e *Entry) Invalidate(now int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.invalidatedAt = now
	e.refusal.Store(nil)
}

// Refusing says that there may be a refusal. It saves reading the clock.
func (e *Entry) Refusing() bool { return e.refusal.Load() != nil }

// Refused returns how long n tokens must wait by the last refusal. 0 means that the owner must be asked.
func (e *Entry) Refused(n, now int64) (time.Duration, Balance) {
	r := e.refusal.Load()
	// In a flood, only one request renews the refusal. The others are refused while that request is under way.
	if r == nil || n <= r.remaining || now >= r.stale && (now >= r.stale+e.cfg.Tick/4 || !r.renewing.Swap(true)) {
		return 0, Balance{}
	}
	// In a window only the owner knows the wait of another cost. A flood of dearer requests gets the shorter wait.
	if r.step == 0 && (n < r.cost || n > r.cost && r.pacedUntil == 0) {
		return 0, Balance{}
	}
	until := r.fitsAt
	if more := n - r.cost + r.asked.Load(); more != 0 {
		until += int64(min(math.Ceil(float64(more)*r.step), float64(longest)))
	}
	if until > r.at && n >= r.cost {
		until = max(until, r.pacedUntil)
	}
	if until <= now && r.pacedUntil != 0 {
		r.asked.Add(n)
	}
	return time.Duration(max(0, until-now)), Balance{r.remaining, time.Duration(max(0, r.fullAt-now)), r.at}
}

// Deny counts a request that Refused has decided.
func (e *Entry) Deny() { e.denied.Add(1) }
