package bucket

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/lib/convert"
)

// multiRate combines several rates in one limit, such as 10/s and 1000/h. All of them are charged, and the most
// restrictive one determines the result.
//
// Data is the length-prefixed Data of each rate.
type multiRate []algorithm

func (m multiRate) share(k, rank int64) algorithm { return m.divide(k, rank) }

func (m multiRate) divide(k, rank int64) multiRate {
	return multiRate(convert.All(m, func(a algorithm) algorithm { return a.share(k, rank) }))
}

func (m multiRate) retention() (longest time.Duration) {
	for _, a := range m {
		longest = max(longest, a.retention())
	}
	return longest
}

// part returns the state of rate i. The state of a single rate has no length prefix.
func (m multiRate) part(s State, i int) State {
	if len(m) == 1 {
		return s
	}
	in := varints(s.Data)
	for range i {
		in.blob()
	}
	return State{s.Updated, in.blob()}
}

// rewrite returns Data with one part for each rate of m. change receives a copy of the corresponding part of s, laid
// out for from, and returns the new part. To reuse the buffer, the new parts are appended to s.Data and then moved to
// its front.
func (m multiRate) rewrite(s State, from multiRate, change func(i int, part State) []byte) []byte {
	data := s.Data
	for i := range m {
		start := len(data)
		data = append(data, from.part(s, i).Data...)
		data = append(data[:start], change(i, State{s.Updated, data[start:]})...)
		if len(m) > 1 {
			var size [binary.MaxVarintLen64]byte
			data = slices.Insert(data, start, appendCount(size[:0], int64(len(data)-start))...)
		}
	}
	return append(data[:0], data[len(s.Data):]...)
}

func (m multiRate) level(s State, now Instant) level {
	least, parts := level{whole: math.MaxInt64}, varints(s.Data)
	for _, a := range m {
		l := a.level(State{s.Updated, parts.blob()}, now)
		if l.less(least) {
			least = l
		}
	}
	return least
}

func (m multiRate) wait(s State, now Instant, n int64) (longest time.Duration) {
	for i, a := range m {
		longest = max(longest, a.wait(m.part(s, i), now, n))
	}
	return longest
}

func (m multiRate) reset(s State, now Instant) (longest time.Duration) {
	parts := varints(s.Data)
	for _, a := range m {
		longest = max(longest, a.reset(State{s.Updated, parts.blob()}, now))
	}
	return longest
}

func (m multiRate) charge(s State, now Instant, n int64) []byte {
	return m.rewrite(s, m, func(i int, part State) []byte { return m[i].charge(part, now, n) })
}

func (m multiRate) refund(s State, now Instant, n int64, t Taken) []byte {
	return m.rewrite(s, m, func(i int, part State) []byte { return m[i].refund(part, now, n, t) })
}

func (m multiRate) add(s, other State, now Instant, limit int64) []byte {
	return m.rewrite(s, m, func(i int, part State) []byte { return m[i].add(part, m.part(other, i), now, limit) })
}

// Narrowest returns the meter of only the rate with the smallest burst, which is Limit, and the next larger burst of
// any other rate. For 100/min and 10000/day, these are 100/min and 10,000. A meter with one rate returns itself and
// math.MaxInt64.
func (r *Meter) Narrowest() (narrowest *Meter, nextBurst int64) {
	if len(r.rates) == 1 {
		return r, math.MaxInt64
	}
	bursts := convert.All(r.rates, capacity)
	i := slices.Index(bursts, slices.Min(bursts))
	narrowest = &Meter{spec: r.spec, rates: r.rates[i : i+1], k: r.k, rank: r.rank}
	narrowest.whole = narrowest
	narrowest.spec.Rates = r.spec.Rates[i : i+1]
	if i > 0 { // only the first rate has a burst of its own
		narrowest.spec.Burst = 0
	}
	return narrowest.finish(), slices.Min(slices.Delete(bursts, i, i+1))
}

// WaitWider is Wait for only those rates whose burst is at least n, so n may be above Limit.
func (r *Meter) WaitWider(s State, now Instant, n int64) (longest time.Duration) {
	at := s.clock(now)
	for i, a := range r.rates {
		if capacity(a) >= n {
			longest = max(longest, a.wait(r.rates.part(s, i), at, n))
		}
	}
	return waitFrom(now, at, longest)
}
