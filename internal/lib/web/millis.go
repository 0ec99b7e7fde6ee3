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
func (d Millis) MarshalJSON() ([]byte, error) { return AppendMillis(nil, d.Duration), nil }

// AppendMillis appends the JSON of a [Millis].
func AppendMillis(b []byte, d time.Duration) []byte {
	if d == never {
		return append(b, "null"...)
	}
	return strconv.AppendInt(b, ceil(max(0, d), time.Millisecond), 10)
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
func CeilMillis(d time.Duration) int64 { return ceil(d, time.Millisecond) }

// CeilSeconds is like CeilMillis, but 0 if d is negative.
func CeilSeconds(d time.Duration) int64 { return ceil(max(0, d), time.Second) }

func ceil(d, unit time.Duration) int64 {
	n := int64(d / unit)
	if d%unit > 0 {
		n++
	}
	return n
}
