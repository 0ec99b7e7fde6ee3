package client

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/tidwall/gjson"

	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/web"
)

var errHugeTake = errtext.Errorf("%w: the take is larger than 256 KiB; shorten its key or its names", ErrInvalid)

// A take is an item of a batch, from its call to its result. It may also be a refund, a charge or a peek. Takes are
// reused, because their allocations and timers would cost as much as all the rest.
type take struct {
	call     *call // has its batcher, and the timeouts of its batch
	body     []byte
	headers  bool // the caller needs the headers of a decision, and not only those of an error
	limit    string
	key      Key
	mayRoute bool // the take may go straight to its owner

	ctx      context.Context
	deadline time.Time // when Config.Timeout ends
	sendBy   time.Time // when half of the caller's time has passed
	timer    *time.Timer
	result   attempt
	answered chan struct{} // buffered, so that the sender never waits for a caller that has left
	sent     bool          // a sender has the take; guarded by the batcher's lock while it is queued
	late     bool          // it has waited for queuePatience; guarded like sent
}

// newTake returns a take without a body. Pass it to [Client.take].
func (c *Client) newTake() *take {
	t, ok := c.takes.Get().(*take)
	if !ok {
		t = &take{answered: make(chan struct{}, 1), timer: time.NewTimer(c.timeout)}
		t.timer.Stop()
	}
	return t
}

// take sends a take with its retries, within Config.Timeout. It passes the further fields of the decision to other,
// which may be nil.
func (c *Client) take(ctx context.Context, t *take, other func(name string, value gjson.Result)) (d Decision) {
	t.call, t.deadline = &c.takeCall, time.Now().Add(c.timeout)
	a := c.tryTake(ctx, t)
	if a.err != nil {
		again := func(ctx context.Context, _ int) attempt { return c.tryTake(ctx, t) }
		a = c.retryCall(ctx, &call{deadline: t.deadline}, a, again)
	}
	if a.err != nil {
		return Decision{Err: a.err} // a sender may still have t, so it is not used again
	}
	asksOwner := false
	d = a.decision(t.key, func(name string, value gjson.Result) {
		if name == "asks_owner" {
			asksOwner = true
		} else if other != nil {
			other(name, value)
		}
	})
	if asksOwner {
		c.routed.add(t.limit, d.Limit)
	}
	c.reuse(t)
	return d
}

// reuse keeps a take that has got its result.
func (c *Client) reuse(t *take) {
	*t = take{body: t.body[:0], timer: t.timer, answered: t.answered}
	c.takes.Put(t)
}

// try is [Client.tryNodes] for a refund, a charge or a peek. Its batch is only a shortcut: the call gets a request of
// its own until a node has offered batches, and whenever the batch has certainly not applied it.
func (b *batcher) try(ctx context.Context, k *call, at int) attempt {
	if b.offered.Load() {
		t := b.c.newTake()
		t.call, t.body, t.deadline = k, append(t.body, k.item...), time.Now().Add(k.attemptTimeout)
		a := b.submit(ctx, t)
		p, isProblem := errors.AsType[*Problem](a.err)
		notAccepted := isProblem && a.outcome == done && p.Status < http.StatusInternalServerError
		switch {
		case a.outcome == unsent, notAccepted, errors.Is(a.err, errQueueFull):
		case a.err == nil:
			b.c.reuse(t)
			return a
		case isProblem && a.outcome == unknown && k.idempotent:
			b.c.failOver(a.at) // another node may reach the owner
			return a
		default:
			return a
		}
	}
	a := b.c.tryNodes(ctx, k, at)
	b.offered.Store(a.resp.Header.Get(web.BatchedHeader) == "true")
	return a
}

// tryTake is [Client.tryNodes] for a take. It goes to the key's owner if that saves a hop, and otherwise to the current
// address, whatever it has tried last.
func (c *Client) tryTake(ctx context.Context, t *take) (a attempt) {
	if lane := c.laneFor(t); lane != nil {
		if a = lane.submit(ctx, t); a.outcome == unknown {
			a.err = laneError{a.err}
		}
		if a.outcome != unsent {
			return a
		}
	}
	for range c.addrs {
		if a = c.batcher.submit(ctx, t); a.err == nil || !isNoOwner(a.err) {
			break
		}
		c.failOver(a.at) // another node may reach the owner
	}
	return a
}

// callerLeft reports whether a call has ended for another reason than time, which says nothing about the node.
func callerLeft(ctx context.Context) bool {
	return errors.Is(ctx.Err(), context.Canceled) && !errors.Is(context.Cause(ctx), context.DeadlineExceeded)
}
