package grant

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// maxWait is a wait that can be added to a time.
const maxWait = time.Duration(math.MaxInt64 / 4)

// refusal is the owner's last refusal. The node repeats it for about a tick, so a flood is refused in memory.
type refusal struct {
	cost       int64        // of the refused request
	remaining  int64        // tokens at the owner
	step       float64      // see Entry.step
	at         int64        // when the answer came
	stale      int64        // from then on the owner should be asked again
	fitsAt     int64        // when cost tokens will be there
	fullAt     int64        // when the key will be full
	pacedUntil int64        // the node does not ask again before
	renewing   atomic.Bool  // one request has gone to the owner since stale
	asked      atomic.Int64 // tokens of a flood that have been asked for since at
}

// CacheDenial remembers a refusal of n tokens that were asked for at the time sent, and returns the wait to name.
// With pace, a node that is refused again and again makes a pause before it asks again.
func (e *Entry) CacheDenial(policy *owner.Policy, n int64, d *owner.Decision, pace bool, sent, now int64) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	outdated := e.policy.Load() != policy || sent < e.invalidatedAt
	if outdated || max(d.Wait, d.ResetAfter) > maxWait {
		return d.Wait
	}
	r := &refusal{cost: n, remaining: max(0, d.Free), step: math.Float64frombits(e.step.Load()),
		at: now, stale: now + e.cfg.Tick, fitsAt: now + int64(d.Wait), fullAt: now + int64(d.ResetAfter)}
	refusedAgain := now < e.refusedAt+2*e.cfg.Tick+e.cfg.Farthest.Load()
	if pace && refusedAgain {
		r.pacedUntil = now + int64(min(float64(e.cfg.Tick), longestPause(policy)))
	}
	e.refusedAt = now
	e.refusal.Store(r)
	return time.Duration(max(r.fitsAt, r.pacedUntil) - now)
}

// longestPause returns how long a node may refuse a flood without asking, in ns. A bucket keeps the tokens that refill
// meanwhile. A sliding window loses those that become free just before its end, so other rules get a shorter pause.
func longestPause(policy *owner.Policy) float64 {
	refill := float64(policy.Rule.Limit()) / policy.Rule.PerSecond() * float64(time.Second)
	if policy.Rule.Linear() {
		return refill / 4
	}
	return refill / 32
}

// Forget drops the refusal, because the key has changed. It stays after a take that refusal.asked has counted.
func (e *Entry) Forget(op owner.Op) {
	r := e.refusal.Load()
	if r == nil {
		return
	}
	counted := op == owner.Take && r.asked.Load() != 0 && r.step != 0
	if !counted {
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

// CachedDenial returns how long n tokens must wait by the last refusal. 0 means that the owner must be asked.
func (e *Entry) CachedDenial(n, now int64) (time.Duration, Balance) {
	r := e.refusal.Load()
	if r == nil || n <= r.remaining {
		return 0, Balance{}
	}
	if now >= r.stale && r.claimRenewal(now, e.cfg.Tick/4+e.cfg.Farthest.Load()) {
		return 0, Balance{}
	}
	if !r.knowsWaitOf(n) {
		return 0, Balance{}
	}
	until := r.fitsAt
	if more := n - r.cost + r.asked.Load(); more != 0 {
		until += int64(min(math.Ceil(float64(more)*r.step), float64(maxWait)))
	}
	if until > r.at && n >= r.cost {
		until = max(until, r.pacedUntil)
	}
	if until <= now && r.pacedUntil != 0 {
		r.asked.Add(n)
	}
	balance := Balance{Remaining: r.remaining, ResetAfter: time.Duration(max(0, r.fullAt-now)), AsOf: r.at}
	return time.Duration(max(0, until-now)), balance
}

// claimRenewal says whether a request that finds the refusal stale must ask the owner. In a flood only the first one
// does. The others are refused while that request is under way, for the time of patience at most.
func (r *refusal) claimRenewal(now, patience int64) bool {
	return now >= r.stale+patience || !r.renewing.Swap(true)
}

// knowsWaitOf says that the refusal tells how long n tokens must wait. In a window only the owner knows the wait of
// another cost. But a flood of requests that cost more gets the shorter wait.
func (r *refusal) knowsWaitOf(n int64) bool {
	if r.step != 0 || n == r.cost {
		return true
	}
	flood := r.pacedUntil != 0
	return flood && n > r.cost
}

// CountDenied counts a request that CachedDenial has decided.
func (e *Entry) CountDenied() { e.denied.Add(1) }

// CountBlocked counts a request that a block has refused.
func (e *Entry) CountBlocked() { e.blocked.Add(1) }
