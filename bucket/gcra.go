package bucket

import "time"

// GCRA is a token bucket whose state is one number, so that one compare-and-swap can decide a request.
// The number is the theoretical arrival time (TAT) of the generic cell rate algorithm, ITU-T I.371: the time at which
// the bucket is full again. It counts the bucket's own units from an origin that the caller chooses.
//
// A GCRA decides exactly like its Rule. It is immutable. Get it from [Rule.GCRA].
type GCRA struct{ unit, speed, full uint64 }

// maxUnits bounds both a deficit and the refill since the origin. So a TAT is below 1<<63.
const maxUnits = 1 << 62

// GCRA returns the rule's single-word form. ok is false unless the rule is a bucket with one rate and no queue whose
// parameters fit in 64 bits.
func (r *Rule) GCRA() (g GCRA, ok bool) {
	if !r.Linear() || r.denyAll {
		return g, false
	}
	b := r.algorithm.(*tokenBucket)
	g = GCRA{unit: b.unit, speed: b.speed, full: b.full.lo}
	fits := b.full.less(uint128{lo: maxUnits}) && g.Horizon() >= time.Second
	return g, fits && !b.queue
}

// Horizon returns for how long after its origin a TAT may be used.
func (g GCRA) Horizon() time.Duration { return time.Duration(maxUnits / g.speed) }

// TAT returns the state as one number. now lies within the horizon of origin, and not before s.Updated.
// ok is false if the key has a debt that does not fit.
func (g GCRA) TAT(s State, origin, now int64) (tat uint64, ok bool) {
	deficit := readDeficit(s.Data).sub(mul(uint64(now-s.Updated), g.speed))
	return uint64(now-origin)*g.speed + deficit.lo, deficit.less(uint128{lo: maxUnits})
}

// State is the inverse of TAT. It overwrites data.
func (g GCRA) State(data []byte, tat uint64, origin, now int64) State {
	deficit := uint128{lo: tat}.sub(mul(uint64(now-origin), g.speed))
	return State{now, writeDeficit(data, deficit)}
}

// FullAt returns the time since the origin at which the bucket would be full without its last n tokens of usage.
func (g GCRA) FullAt(tat uint64, n int64) time.Duration {
	return g.timeFor(uint128{lo: tat}.sub(mul(uint64(n), g.unit)).lo)
}

// Take decides a request of n tokens at the time elapsed after the origin. n is from 1 to Rule.Limit.
// next is the TAT after the request.
func (g GCRA) Take(tat uint64, elapsed, n int64) (next uint64, o Outcome) {
	refilled := uint64(elapsed) * g.speed
	before := max(tat, refilled) - refilled
	after := before + uint64(n)*g.unit
	if after <= g.full {
		return refilled + after, Outcome{OK: true, Remaining: int64((g.full - after) / g.unit), Reset: g.timeFor(after)}
	}
	o = Outcome{Wait: g.timeFor(after - g.full), Reset: g.timeFor(before)}
	if before < g.full {
		o.Remaining = int64((g.full - before) / g.unit)
	}
	return tat, o
}

func (g GCRA) timeFor(units uint64) time.Duration {
	if g.speed == 1 { // limit rates need no division
		return time.Duration(units)
	}
	return time.Duration((units + g.speed - 1) / g.speed)
}
