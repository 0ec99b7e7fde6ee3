package hybrid

import (
	"bytes"
	"context"
	"time"
)

// Snapshot returns what WriteSnapshot writes.
func (e *Engine) Snapshot(wall time.Time) []byte {
	var b bytes.Buffer
	_ = e.WriteSnapshot(&b, wall) // a buffer does not fail
	return b.Bytes()
}

// TakeAll runs a take-all to its end.
func (e *Engine) TakeAll(ctx context.Context, takes []Take) AllDecision {
	return e.BeginAll(ctx, takes).Finish(ctx)
}
