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

// TakeAll runs a take-all to its end. Like a node, it tries the shortcut first.
func (e *Engine) TakeAll(ctx context.Context, takes []Take) AllDecision {
	var shortcut LocalAll
	if shortcut.Take(takes) {
		all := AllDecision{OK: true}
		for i := range takes {
			all.Decisions = append(all.Decisions, shortcut.Decision(i))
		}
		return all
	}
	return e.BeginAll(ctx, takes).Finish(ctx)
}
