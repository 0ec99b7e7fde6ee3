package hybrid

import (
	"context"
	"strings"

	"github.com/jatah-io/jatah/hybrid/internal/forward"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// A node caches a denial briefly, and its waiting requests rely on it until they retry. A reset or a refund makes
// that denial wrong, so these calls return only after the nodes have invalidated it.

// Reset makes a key and its guarantee full again.
// The owner first recalls all escrow. The error may be ErrUnreachable.
func (l *Limit) Reset(ctx context.Context, key string) error {
	r := l.do(ctx, owner.Request{Op: owner.Reset, Key: key})
	invalidateDenials(ctx, &r)
	if g, ok := l.e.Lookup(r.def.Limit + guaranteeSuffix); ok && r.result.Err == nil {
		return g.Reset(ctx, key)
	}
	return r.result.Err
}

// invalidate drops this node's cached denial of a key, and notifies the requests that wait for it.
func (l *Limit) invalidate(key string, now int64) {
	if entry := l.grants.Find(key); entry != nil {
		entry.Invalidate(now)
	}
	l.waiters.Wake(key)
}

// serveForget invalidates the denials of a key on behalf of another node.
func (e *Engine) serveForget(r *owner.Request) {
	now := e.Now()
	switch {
	case r.Op != owner.Forget: // a refund that this node has applied as the owner
	case r.Policy.Split: // in this mode, only a reset is sent to other nodes
		e.resetShare(r, now)
	case r.Tokens == 0: // the key is full now, so failover must not deny by a stale balance
		e.failover.Observe(r, &owner.Decision{}, false, now)
		e.failover.DropActing(r)
	}
	if l, ok := e.Lookup(r.Policy.Limit); ok {
		l.invalidate(r.Key, e.Now())
	}
}

// invalidateDenials clears the cached denials of all nodes after a reset or a refund. The owner clears its own, so a
// refund needs no message unless the owner has recently denied another node. In mode Split, a reset also refills the
// share of every node.
func invalidateDenials(ctx context.Context, r *request) {
	if r.answer.Status != owner.OK || r.result.Err != nil {
		return
	}
	e := r.limit.e
	now := e.Now()
	r.limit.invalidate(r.Key, now)
	mayBeCached := r.answer.StaleDenials && !r.def.Split
	concernsOthers := r.Op == owner.Reset || mayBeCached
	if !concernsOthers || e.alone() {
		return
	}
	notice := &owner.Request{Op: owner.Forget, Tokens: max(0, r.answer.Used), Policy: r.Policy, Key: strings.Clone(r.Key),
		Partition: r.Partition}
	if !r.def.Split { // the request itself has reset this node's share
		e.serveForget(notice)
	}
	e.broadcast(ctx, notice, now)
}

// broadcast sends a notice to all other responsive members, and waits until each has answered or timed out.
func (e *Engine) broadcast(ctx context.Context, notice *owner.Request, now int64) {
	var acks []acknowledgement
	for _, name := range e.members.Routes().Names {
		peer := e.members.Peer(name)
		if peer == e.members.Self || !e.members.Available(peer, now) {
			continue
		}
		ack := make(acknowledgement, 2)
		if e.forwarder.Start(&forward.Request{Body: notice, Handler: ack, To: peer}, now) {
			acks = append(acks, ack)
		}
	}
	for _, ack := range acks {
		if e.loops.await(ctx, ack) != waitDone {
			return
		}
	}
}

// acknowledgement receives a value when a forwarded request ends. Its capacity must be 2, because an answer may follow
// a timeout.
type acknowledgement chan struct{}

func (a acknowledgement) Answered(*owner.Decision, int64) { a <- struct{}{} }
func (a acknowledgement) TimedOut(int64)                  { a <- struct{}{} }
