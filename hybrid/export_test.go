package hybrid

import (
	"bytes"
	"time"
)

// Snapshot returns what WriteSnapshot writes.
func (e *Engine) Snapshot(wall time.Time) []byte {
	var b bytes.Buffer
	_ = e.WriteSnapshot(&b, wall) // a buffer does not fail
	return b.Bytes()
}
