package bucket

import (
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// Never is the wait of a request that can never pass.
const Never = time.Duration(math.MaxInt64)

// An Instant is a time in nanoseconds since the Unix epoch. Convert a time.Time t with Instant(t.UnixNano()).
type Instant = clock.Instant

// State is the usage of one key under one Meter. Empty Data means an unused key.
type State struct {
	Updated Instant // when Data was written
	Data    []byte  // counts, ages and window numbers, but no timestamps
}

// clock returns now, clamped so that time never runs backward for the state.
func (s State) clock(now Instant) Instant {
	if len(s.Data) == 0 {
		return max(now, 0)
	}
	return max(now, s.Updated, 0)
}

// Taken describes the take that is being refunded. The zero value means that the take is unknown.
type Taken struct {
	Ago   time.Duration // how long ago the tokens were taken
	Reset time.Duration // the value of Meter.Reset just after the take

	AnyAge bool // a bucket refunds the take however old it is
}

// expired reports whether the tokens of the take no longer count, according to its Reset.
func (t Taken) expired() bool { return t.Reset > 0 && t.Ago >= t.Reset }

// algorithm implements the methods of Meter with the same names. Meter ensures that now is not before s.Updated, and
// that wait is never called with more than the limit. Methods that return bytes return the Data as of now, and may
// overwrite s.Data.
type algorithm interface {
	level(s State, now Instant) level
	wait(s State, now Instant, n int64) time.Duration
	reset(s State, now Instant) time.Duration

	charge(s State, now Instant, n int64) []byte
	refund(s State, now Instant, n int64, t Taken) []byte
	add(s, other State, now Instant, limit int64) []byte

	share(k, rank int64) algorithm
	retention() time.Duration
}

// level is whole + part/unit tokens. The fraction is below 1.
type level struct {
	whole      int64
	part, unit uint64
}

func (l level) fraction() float64 { return float64(l.part) / float64(max(l.unit, 1)) }

func (l level) less(other level) bool {
	if l.whole != other.whole {
		return l.whole < other.whole
	}
	return l.fraction() < other.fraction()
}

// capacity returns the tokens of a new key.
func capacity(a algorithm) int64 { return a.level(State{}, 0).whole }

// Meter is a compiled Spec: it measures usage against the limit. It is immutable and safe for concurrent use. Create it
// with Compile or Parse.
//
// Methods that return a State may overwrite s.Data and append to it, and do not allocate if it has enough capacity. A
// now before s.Updated is treated as s.Updated, and waits are longer by the difference.
type Meter struct {
	algorithm algorithm // all rates together
	limit     int64
	perSecond float64
	rates     multiRate
	whole     *Meter // before any Share
	k         int64  // of a share
	rank      int32  // of a share
	denyAll   bool
	spec      Spec
}

// finish derives the other fields from spec, rates, k and rank.
func (r *Meter) finish() *Meter {
	r.algorithm = r.rates[0]
	if len(r.rates) > 1 {
		r.algorithm = r.rates
	}
	r.denyAll = slices.ContainsFunc(r.spec.Rates, func(x Rate) bool { return x.Count == 0 })
	if !r.denyAll {
		r.limit = capacity(r.algorithm)
	}
	r.perSecond = r.slowest()
	return r
}

// Spec returns the definition. A share returns that of the whole limit.
func (r *Meter) Spec() Spec {
	s := r.spec
	s.Rates = slices.Clone(s.Rates)
	return s
}

// Limit returns the largest cost that can ever pass. For concurrency it is the number of permits.
func (r *Meter) Limit() int64 { return r.limit }

// DenyAll reports whether any rate is 0, in which case nothing passes, not even a cost of 0.
func (r *Meter) DenyAll() bool { return r.denyAll }

// Coalesced returns how often a sliding_log was full and merged events. A meter and its shares count together.
func (r *Meter) Coalesced() (n uint64) {
	for _, a := range r.rates {
		if l, ok := a.(*slidingLog); ok {
			n += l.coalesced.Load()
		}
	}
	return n
}

// PerSecond returns the tokens that the slowest rate refills in a second. It is 0 for concurrency.
func (r *Meter) PerSecond() float64 { return r.perSecond }

func (r *Meter) slowest() float64 {
	if r.denyAll || len(r.spec.Rates) == 0 {
		return 0
	}
	slowest := math.Inf(1)
	for _, x := range r.spec.Rates {
		slowest = min(slowest, float64(x.Count)/x.Per.Seconds())
	}
	return slowest / float64(r.k)
}

// Linear reports whether the meter is a token bucket or a leaky bucket with one rate.
func (r *Meter) Linear() bool {
	_, ok := r.algorithm.(*tokenBucket)
	return ok && len(r.spec.Rates) == 1
}

// IsBucket reports whether each rate is a token bucket or a leaky bucket. Unlike a window, a bucket keeps a debt until
// the refill has paid it.
func (r *Meter) IsBucket() bool {
	_, ok := r.rates[0].(*tokenBucket)
	return ok
}

// Retention returns the longest time for which usage within the limit affects the state.
func (r *Meter) Retention() time.Duration { return r.algorithm.retention() }

// Share returns the meter for one of k nodes that enforce the limit without coordination. Rates are divided by k.
// Capacities are divided into whole tokens that sum to the original over ranks 0 to k-1, with the remainder going to
// the lowest ranks.
func (r *Meter) Share(k, rank int) *Meter {
	if k <= 1 {
		return r
	}
	n, i := int64(k), int64(min(max(rank, 0), k-1))
	share := &Meter{spec: r.spec, whole: r.whole, rates: r.rates.divide(n, i), k: r.k * n, rank: r.rank + int32(r.k*i)}
	return share.finish()
}

// ShareSlowRates is like Share for rank 0, but divides only the rates that take over SlowRefill to refill.
// String and PerSecond still describe r.
func (r *Meter) ShareSlowRates(k int) *Meter {
	if k <= 1 || r.Retention() <= SlowRefill {
		return r
	}
	share := *r
	share.rates = slices.Clone(r.rates)
	for i, a := range r.rates {
		if a.retention() > SlowRefill {
			share.rates[i] = a.share(int64(k), 0)
		}
	}
	return share.finish()
}

// Remaining returns the whole tokens that the key has, rounded down. Below 0 the key is in debt.
func (r *Meter) Remaining(s State, now Instant) int64 {
	if len(s.Data) == 0 {
		return r.limit
	}
	return min(r.algorithm.level(s, s.clock(now)).whole, r.limit)
}

// Tokens is Remaining with the fraction.
func (r *Meter) Tokens(s State, now Instant) float64 {
	l := r.algorithm.level(s, s.clock(now))
	if r.denyAll && l.whole >= 0 {
		return 0
	}
	// Rounding must not complete a token.
	return min(float64(l.whole)+l.fraction(), math.Nextafter(float64(l.whole+1), math.Inf(-1)))
}

// Wait returns how long it takes until the key has n tokens. For n = 0 that is until it is out of debt.
// The wait is Never if n is above Limit, or if the meter denies all.
func (r *Meter) Wait(s State, now Instant, n int64) time.Duration {
	if n > r.limit || r.denyAll {
		return Never
	}
	at := s.clock(now)
	return waitFrom(now, at, r.algorithm.wait(s, at, max(n, 0)))
}

// Reset returns how long it takes until the key's usage has fully expired. It leaves out usage that is set aside,
// because that usage delays no request. The state equals that of a new key if Reset is 0 and SetsAside is false.
func (r *Meter) Reset(s State, now Instant) time.Duration {
	at := s.clock(now)
	return waitFrom(now, at, r.algorithm.reset(s, at))
}

// Delay returns how long the token that was charged last waits in a queue. It is 0 for meters without a queue.
func (r *Meter) Delay(s State, now Instant) time.Duration {
	b, ok := r.algorithm.(*tokenBucket)
	if !ok || !b.queue {
		return 0
	}
	return r.Departure(s, now, 0)
}

// waitFrom converts a wait that starts at a later time into one that starts now.
func waitFrom(now, later Instant, wait time.Duration) time.Duration {
	if wait == 0 || now == later {
		return wait
	}
	return addSat(wait, later.Sub(max(now, 0)))
}

// Charge counts n tokens as used, even if the key does not have them. Debt is capped at 8 times the larger of the
// rate's count and the burst, so a rate of 0 counts nothing. Fixed and anchored windows count all tokens.
func (r *Meter) Charge(s State, now Instant, n int64) State {
	now = s.clock(now)
	return State{now, r.algorithm.charge(s, now, max(n, 0))}
}

// Outcome is the result of Take.
type Outcome struct {
	OK        bool
	Remaining int64
	Wait      time.Duration // Delay if OK, and Wait if not
	Reset     time.Duration
}

// Take charges n > 0 tokens to s if the key has them. wasNew reports whether Reset was 0 before.
func (r *Meter) Take(s *State, now Instant, n int64) (o Outcome, wasNew bool) {
	if n <= r.limit && now >= max(s.Updated, 0) {
		switch a := r.algorithm.(type) { // fast paths that decode the state only once
		case *tokenBucket:
			if a.queue {
				return r.Book(s, now, n, Never)
			}
			if !hasAside(s.Data) {
				return a.take(s, now, n)
			}
		case *fixedWindow:
			return takeFromWindow(a, s, now, n)
		case *slidingWindow:
			return takeFromWindow(a, s, now, n)
		}
	}
	left := r.Remaining(*s, now)
	wasNew = left == r.limit && r.Reset(*s, now) == 0
	if left < n {
		return Outcome{Remaining: left, Wait: r.Wait(*s, now, n), Reset: r.Reset(*s, now)}, wasNew
	}
	*s = r.Charge(*s, now, n)
	if len(r.rates) > 1 { // each rate has lost n tokens, and none has a queue
		return Outcome{OK: true, Remaining: left - n, Reset: r.Reset(*s, now)}, wasNew
	}
	return Outcome{OK: true, Remaining: r.Remaining(*s, now), Wait: r.Delay(*s, now), Reset: r.Reset(*s, now)}, wasNew
}

// Refund returns n tokens of a take, capped at the burst. Nothing is refunded once the take's window has ended, or once
// the take is older than the bucket's refill time, unless it has AnyAge; each rate decides this independently. If the
// take is unknown, the newest tokens are refunded.
//
// A queue refunds only its tail, because the requests behind any other position keep their departure times.
func (r *Meter) Refund(s State, now Instant, n int64, t Taken) State {
	now = s.clock(now)
	t.Ago, t.Reset = max(t.Ago, 0), max(t.Reset, 0)
	return State{now, r.algorithm.refund(s, now, min(max(n, 0), maxCount), t)}
}

// Add charges s with the unexpired usage of another state of the same meter, rate by rate. It adds only the newest
// limit tokens, which keep their ages. The two states must not share memory.
func (r *Meter) Add(s, other State, now Instant, limit int64) State {
	now = other.clock(s.clock(now))
	return State{now, r.algorithm.add(s, other, now, min(max(limit, 0), maxCount))}
}
