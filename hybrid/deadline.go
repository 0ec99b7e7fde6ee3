package hybrid

import (
	"context"
	"time"
)

// decideBy is a context with the time at which its requests stop waiting for owners. It needs no timer until one waits.
type decideBy struct {
	context.Context
	at time.Time
}

type decideByKey struct{}

func (c *decideBy) Value(key any) any {
	if key == (decideByKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// DecideBy returns a context whose requests wait for owners only until at. They then end as if they had timed out.
func DecideBy(ctx context.Context, at time.Time) context.Context { return &decideBy{ctx, at} }

// deadlineOf returns when a caller stops waiting: at the deadline of ctx or the time of DecideBy. It is 0 for never.
func (e *Engine) deadlineOf(ctx context.Context) int64 {
	if e.alone() {
		return 0
	}
	at, ok := ctx.Deadline()
	if by, set := ctx.Value(decideByKey{}).(*decideBy); set && (!ok || by.at.Before(at)) {
		at, ok = by.at, true
	}
	if !ok {
		return 0
	}
	return e.Now() + int64(min(max(0, time.Until(at)), time.Hour)) // the bounds prevent an overflow
}

// overdue returns a channel that fires at the time of DecideBy, or nil if there is none.
func overdue(ctx context.Context) <-chan time.Time {
	by, ok := ctx.Value(decideByKey{}).(*decideBy)
	if !ok {
		return nil
	}
	return time.After(time.Until(by.at))
}
