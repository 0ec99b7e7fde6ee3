package bucket

import (
	"cmp"
)

// A leaky bucket comes in two forms.
//
// Without queue and max_wait, it is a meter: usage fills a bucket of size burst that leaks at the rate, and a request
// that would overflow it is denied. This is equivalent to a token bucket, so both use the same code.
//
// With queue or max_wait, it is a shaper that delays requests. One token departs every T = 1/rate, and a request for n
// tokens departs with its last token. Let B be the backlog, where a token leaves the backlog T after it departs. The
// request then waits for (B + n - 1)*T. It is denied, and not queued, if that wait exceeds max_wait or more than
// `queue` tokens would be waiting. A request therefore passes if B + n <= 1 + min(queue, max_wait/T), which is a token
// bucket of that size whose level gives the delay.

func compileLeaky(s Spec, r Rate) (algorithm, error) {
	switch {
	case s.Queue == 0 && s.MaxWait == 0:
		return compileTokenBucket(s, r)
	case s.Burst != 0:
		return nil, specError("burst and queue are mutually exclusive: " +
			"with a queue one token passes at once and the others wait")
	case s.Queue < 0 || s.Queue >= maxTokens:
		return nil, specError("queue is %d; it must be between 1 and %d", s.Queue, maxTokens-1)
	case s.MaxWait < 0:
		return nil, specError("max_wait %v is negative", s.MaxWait)
	case len(s.Rates) > 1:
		return nil, specError("a queue has one rate; for several rates, use leaky_bucket without queue and max_wait")
	}
	b := newTokenBucket(r, 1+cmp.Or(s.Queue, maxTokens))
	if s.MaxWait > 0 {
		b.full = b.full.min(b.units(1).add(b.refill(s.MaxWait)))
		b.maxDeficit = newTokenBucket(r, capacity(b)).maxDeficit
	}
	b.queue = true
	return b, nil
}

// lastInQueue reports whether the n tokens of a take are at the tail of the queue. Refunding an earlier position would
// make the next request depart together with the last one.
func (b *tokenBucket) lastInQueue(deficit uint128, n int64, t Taken) bool {
	if t.Reset == 0 {
		return !b.units(n).less(deficit)
	}
	// A later take moves the tail by at least one token, and anything less is the error of t.Ago. Both ends are measured
	// from the time of the take, because its own end may have passed.
	own := b.refill(t.Reset)
	present := deficit.add(b.refill(t.Ago))
	return !own.add(uint128{lo: b.unit.n / 2}).less(present)
}
