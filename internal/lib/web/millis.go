package web

import (
	"math"
	"strconv"
	"time"
)

// never equals jatah.Never. The client cannot import that without linking the engine.
const never time.Duration = math.MaxInt64

// A Millis is a time.Duration whose JSON is a number of milliseconds, or null for a wait that never ends.
type Millis struct{ time.Duration }

// MarshalJSON implements [encoding/json.Marshaler].
func (d Millis) MarshalJSON() ([]byte, error) {
	if d.Duration == never {
		return []byte("null"), nil
	}
	return strconv.AppendInt(nil, CeilMillis(d.Duration), 10), nil
}

// UnmarshalJSON implements [encoding/json.Unmarshaler].
func (d *Millis) UnmarshalJSON(data []byte) error {
	d.Duration = never
	if string(data) == "null" {
		return nil
	}
	ms, err := strconv.ParseInt(string(data), 10, 64)
	if ms <= never.Milliseconds() {
		d.Duration = time.Duration(ms) * time.Millisecond
	}
	return err
}

// CeilMillis returns d in milliseconds. It rounds up, so that a client that waits this long does not retry too early.
func CeilMillis(d time.Duration) int64 {
	ms := d.Milliseconds()
	if d%time.Millisecond > 0 {
		ms++
	}
	return ms
}
