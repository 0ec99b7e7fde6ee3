// Package millis encodes the durations of the HTTP API, whose fields end in _ms.
package millis

import (
	"math"
	"strconv"
	"time"
)

// never equals jatah.Never. The client cannot import that without linking the engine.
const never time.Duration = math.MaxInt64

// A Duration is a time.Duration whose JSON is a number of milliseconds, or null for a wait that never ends.
type Duration struct{ time.Duration }

// MarshalJSON implements [encoding/json.Marshaler].
func (d Duration) MarshalJSON() ([]byte, error) {
	if d.Duration == never {
		return []byte("null"), nil
	}
	return strconv.AppendInt(nil, Ceil(d.Duration), 10), nil
}

// UnmarshalJSON implements [encoding/json.Unmarshaler].
func (d *Duration) UnmarshalJSON(data []byte) error {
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

// Ceil returns d in milliseconds. It rounds up, so that a client that waits this long does not retry too early.
func Ceil(d time.Duration) int64 {
	ms := d.Milliseconds()
	if d%time.Millisecond > 0 {
		ms++
	}
	return ms
}
