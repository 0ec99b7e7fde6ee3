package bucket

import (
	"encoding/binary"
	"time"
)

// quota is the tokens of a window or a log.
type quota struct {
	tokens int64
	most   int64 // the most that a charge leaves as used
}

func newQuota(r Rate) (quota, error) {
	if r.Count > maxTokens {
		return quota{}, specError("rate %s: more than %d tokens per window", r, maxTokens)
	}
	return quota{r.Count, (1 + maxDebt) * r.Count}, nil
}

func (q quota) divide(k, rank int64) quota { return quota{wholeShare(q.tokens, k, rank), q.most} }

// windows divides time into windows: [k*length, (k+1)*length) from the Unix epoch, or those of a calendar.
// A window is known by its end.
type windows struct {
	length   int64 // nominal with a calendar
	calendar *calendar
}

// maxSkew is how far the clocks of two nodes may differ without a window being given twice.
const maxSkew = int64(5 * time.Second)

// end returns when the window ends that t lies in.
func (w windows) end(t int64) int64 {
	t = max(t, 0)
	if w.calendar != nil {
		return w.calendar.end(t)
	}
	return plus(t-t%w.length, w.length)
}

// since returns how many windows have begun since a take. It ignores the calendar.
func (w windows) since(now int64, t Taken) int64 {
	return now/w.length - max(now-int64(t.Ago), 0)/w.length
}

// grain divides the ends of all windows. Time zones change their clocks at whole seconds.
func (w windows) grain() uint64 {
	if w.calendar != nil {
		return uint64(time.Second)
	}
	return uint64(w.length)
}

// write appends the number of a window.
func (w windows) write(b []byte, end int64) []byte {
	return binary.AppendUvarint(b, (uint64(end)+w.grain()-1)/w.grain())
}

// read returns the end of the window whose number was written at the time updated.
//
// A window that had not begun by then comes from a clock that was ahead of ours. If it is a little ahead, it lasts
// until our clock reaches its end, or else it would be given twice. If it is far ahead, it counts as the window of
// that time, so that a wrong clock cannot stop the key.
func (w windows) read(number uint64, updated int64) int64 {
	end := mul(number, w.grain()).min(uint128{lo: uint64(Never)})
	start := int64(end.lo) - w.length
	farAhead := start > plus(updated, max(maxSkew, w.length/8))
	if farAhead {
		return w.end(updated)
	}
	return int64(end.lo)
}
