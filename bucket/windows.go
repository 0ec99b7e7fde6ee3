package bucket

import (
	"encoding/binary"
	"time"
)

// quota is the capacity of a window or a log.
type quota struct {
	tokens  int64
	maxUsed int64 // the highest usage that a charge leaves, including debt
}

func newQuota(r Rate) (quota, error) {
	if r.Count > maxTokens {
		return quota{}, specError("rate %s: more than %d tokens per window", r, maxTokens)
	}
	return quota{r.Count, (1 + maxDebt) * r.Count}, nil
}

func (q quota) divide(k, rank int64) quota { return quota{wholeShare(q.tokens, k, rank), q.maxUsed} }

// windows divides time into windows: [k*length, (k+1)*length) from the Unix epoch, or those of a calendar. A window is
// identified by its end.
type windows struct {
	length   int64     // nominal with a calendar
	divisor  divisor   // by length
	calendar *calendar // may be nil
}

func newWindows(length time.Duration, c *calendar) windows {
	return windows{int64(length), newDivisor(uint64(length)), c}
}

// counters is the usage in the window that has the given end, and in the one before.
type counters struct{ end, current, previous int64 }

// windowCounter is an algorithm whose state is a set of counters.
type windowCounter interface {
	read(s State, now int64) counters
	write(data []byte, c counters) []byte
	// take moves on to the window of now if that of c has ended, and takes n tokens if they are there.
	take(c counters, now, n int64) (counters, Outcome)
	// fullAt returns when all usage has expired, or 0 if there is none.
	fullAt(c counters) int64
}

func takeFromWindow(a windowCounter, s *State, now, n int64) (o Outcome, wasNew bool) {
	before := a.read(*s, now)
	after, o := a.take(before, now, n)
	if o.OK {
		*s = State{now, a.write(s.Data, after)}
	}
	return o, before.current+before.previous == 0
}

// maxSkew is the largest clock skew between nodes that never admits a window's quota twice.
const maxSkew = int64(5 * time.Second)

// end returns the end of the window that contains t.
func (w *windows) end(t int64) int64 {
	t = max(t, 0)
	if w.calendar != nil {
		return w.calendar.end(t)
	}
	_, elapsed := w.divisor.divide(uint64(t))
	return addSat(t-int64(elapsed), w.length)
}

// since returns how many windows have begun since a take. It ignores the calendar.
func (w *windows) since(now int64, t Taken) int64 {
	return now/w.length - max(now-int64(t.Ago), 0)/w.length
}

// granularity returns a divisor of all window ends. Time zone transitions happen at whole seconds.
func (w *windows) granularity() uint64 {
	if w.calendar != nil {
		return uint64(time.Second)
	}
	return uint64(w.length)
}

// write appends the number of a window.
func (w *windows) write(b []byte, end int64) []byte {
	return binary.AppendUvarint(b, (uint64(end)+w.granularity()-1)/w.granularity())
}

// read returns the end of the window whose number was written at the time updated.
//
// A window that had not started by then was written under a clock that was ahead of ours. If the skew is small, the
// window lasts until our clock reaches its end, or its quota would be admitted twice. If it is large, the window
// containing updated is used instead, so that a bad clock cannot block the key.
func (w *windows) read(number uint64, updated int64) int64 {
	end := mul(number, w.granularity()).min(uint128{lo: uint64(Never)})
	start := int64(end.lo) - w.length
	farAhead := start > addSat(updated, max(maxSkew, w.length/8))
	if farAhead {
		return w.end(updated)
	}
	return int64(end.lo)
}
