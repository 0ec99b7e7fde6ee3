package grant

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// maxWait is the longest wait that can be added to a time without risk of overflow.
const maxWait = time.Duration(math.MaxInt64 / 4)

// denial is the owner's last denial. It is cached for about a tick, so that a flood is denied locally.
type denial struct {
	cost       int64        // of the denied request
	remaining  int64        // tokens at the owner
	step       float64      // see Entry.step
	at         int64        // when the answer arrived
	stale      int64        // when it should be refreshed from the owner
	ends       int64        // when its window ends, and the key may have tokens again
	fitsAt     int64        // when cost tokens will be available
	fullAt     int64        // when the key will be full
	pacedUntil int64        // no request is forwarded before then
	renewing   atomic.Bool  // a request has been forwarded since stale
	forwarded  atomic.Int64 // tokens of a flood that have been forwarded since at
}

// CacheDenial caches the denial of a request for n tokens that was forwarded at the time sent, and returns the wait to
// report. With pace, a node that is denied repeatedly backs off before it forwards again.
func (e *Entry) CacheDenial(policy *owner.Policy, n int64, d *owner.Decision, pace bool,
	sent, now int64) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	outdated := e.policy.Load() != policy || sent < e.invalidatedAt
	if outdated || max(d.RetryAfter, d.ResetAfter) > maxWait {
		return d.RetryAfter
	}
	_, left := window(policy, d, sent)
	r := &denial{ends: sent + left, cost: n, remaining: max(0, d.Free), step: math.Float64frombits(e.step.Load()),
		at: now, stale: now + e.cfg.Tick, fitsAt: now + int64(d.RetryAfter), fullAt: now + int64(d.ResetAfter)}
	deniedAgain := now < e.deniedAt+2*e.cfg.Tick+e.cfg.Farthest.Load()
	if pace && deniedAgain {
		r.pacedUntil = min(r.ends, now+int64(min(float64(e.cfg.Tick), longestPause(policy))))
	}
	e.deniedAt = now
	e.denial.Store(r)
	return time.Duration(max(r.fitsAt, r.pacedUntil) - now)
}

// longestPause returns how long a node may deny a flood without forwarding, in ns. A bucket keeps the tokens that
// refill in the meantime. A sliding window loses those that are freed just before its end, so other rules get less.
func longestPause(policy *owner.Policy) float64 {
	refill := float64(policy.Rule.Limit()) / policy.Rule.PerSecond() * float64(time.Second)
	if policy.Rule.Linear() {
		return refill / 4
	}
	return refill / 32
}

// Forget drops the cached denial after op has changed the key, unless op is a take that denial.forwarded includes.
func (e *Entry) Forget(op owner.Op) {
	r := e.denial.Load()
	if r == nil {
		return
	}
	counted := op == owner.Take && r.forwarded.Load() != 0 && r.step != 0
	if !counted {
		e.denial.Store(nil)
	}
}

// Invalidate drops the cached denial because the key has regained tokens. Denials still in flight are not cached.
func (e *Entry) Invalidate(now int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.invalidatedAt = now
	e.denial.Store(nil)
}

// CachedDenial returns how long a request for n tokens must wait according to the cached denial. A wait of 0 means that
// the request must be forwarded.
func (e *Entry) CachedDenial(n, now int64) (time.Duration, Balance) {
	r := e.denial.Load()
	if r == nil || n <= r.remaining || now >= r.ends {
		return 0, Balance{}
	}
	if now >= r.stale && r.claimRenewal(now, e.cfg.Tick/4+e.cfg.Farthest.Load()) {
		return 0, Balance{}
	}
	if !r.knowsWaitOf(n) {
		return 0, Balance{}
	}
	until := r.fitsAt
	if more := n - r.cost + r.forwarded.Load(); more != 0 {
		until += int64(min(math.Ceil(float64(more)*r.step), float64(maxWait)))
	}
	if until > r.at && n >= r.cost {
		until = max(until, r.pacedUntil)
	}
	if until <= now && r.pacedUntil != 0 {
		r.forwarded.Add(n)
	}
	balance := Balance{Remaining: r.remaining, ResetAfter: time.Duration(max(0, r.fullAt-now)), AsOf: r.at}
	return time.Duration(max(0, until-now)), balance
}

// claimRenewal reports whether a request that finds the denial stale must be forwarded. In a flood, only the first one
// is. The others are denied while it is in flight, for at most timeout.
func (r *denial) claimRenewal(now, timeout int64) bool {
	return now >= r.stale+timeout || !r.renewing.Swap(true)
}

// knowsWaitOf reports whether the wait for n tokens follows from the denial. For a window, only the owner knows the
// wait for a different cost, but in a flood the cached wait serves as a lower bound for more expensive requests.
func (r *denial) knowsWaitOf(n int64) bool {
	if r.step != 0 || n == r.cost {
		return true
	}
	flood := r.pacedUntil != 0
	return flood && n > r.cost
}

// CountDenied counts a request that CachedDenial has denied.
func (e *Entry) CountDenied() { e.denied.Add(1) }

// CountBlocked counts a request that a block has denied.
func (e *Entry) CountBlocked() { e.blocked.Add(1) }
