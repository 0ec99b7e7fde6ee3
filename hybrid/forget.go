package hybrid

import (
	"context"
	"strings"

	"github.com/jatah-io/jatah/hybrid/internal/forward"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// A node repeats a refusal for a moment, and its waiting requests believe the refusal for up to LongestPause.
// A reset or a refund makes the refusal untrue. So these calls return only when the nodes have forgotten it.

// LongestPause is the longest time for which a waiting request may believe a refusal before it asks again.
const LongestPause = owner.MaxDenialTTL

// OnTokensBack sets the function that is told when a key has got tokens back, through any node.
// f must not block, and must not keep the key.
func (l *Limit) OnTokensBack(f func(key string)) { l.onTokensBack.Store(&f) }

// ParentEasedSince says whether a parent has got tokens back or a new definition, at the given time or later.
func (l *Limit) ParentEasedSince(at int64) bool {
	for range spec.MaxParents {
		l = l.Parent()
		if l == nil {
			return false
		}
		if l.easedAt.Load() >= at {
			return true
		}
	}
	return false
}

// forget drops what this node remembers of the refusals of a key.
func (l *Limit) forget(key string, now int64) {
	if entry := l.grants.Find(key); entry != nil {
		entry.Invalidate(now)
	}
	if key == l.Current().Name { // the key that children share
		l.easedAt.Store(now)
	}
	if f := l.onTokensBack.Load(); f != nil {
		(*f)(key)
	}
}

// serveForget is forget for a request of another node.
func (e *Engine) serveForget(r *owner.Request) {
	now := e.Now()
	switch {
	case r.Op != owner.Forget: // a refund that this node has decided as the owner
	case r.Policy.Split: // in this mode, only a reset is sent to other nodes
		e.resetShare(r, now)
	case r.N == 0: // the key is full now, so the fallback must not refuse by an old balance
		e.failover.Observe(r, &owner.Decision{}, false, now)
		e.failover.DropActing(r)
	}
	if l, ok := e.Lookup(r.Policy.Limit); ok {
		l.forget(r.Key, e.Now())
	}
}

// resetShare makes this node's share of a key full, after a reset at another node.
func (e *Engine) resetShare(notice *owner.Request, now int64) {
	limit, key := notice.Policy.Limit, notice.Key
	l := e.findOrDefault(limit, notice.Policy.Quota, key)
	if l == nil {
		return
	}
	var r request
	ok := r.init(l, strings.Clone(notice.Key), owner.Reset, 0)
	if ok && r.def.Split {
		r.start(now, func(*request) {})
	}
}

// invalidateDenials makes the nodes forget their refusals after a reset or a refund. It waits for them as for an owner.
// The owner forgets by itself, so a refund needs no message unless the owner has lately refused another node.
// In mode Split, a reset also fills the share of each node.
func (r *request) invalidateDenials(ctx context.Context) {
	if r.answer.Status != owner.OK || r.result.Err != nil {
		return
	}
	e := r.limit.e
	now := e.Now()
	r.limit.forget(r.Key, now)
	mayBeRepeated := r.answer.Wait > 0 && !r.def.Split
	concernsOthers := r.Op == owner.Reset || mayBeRepeated
	if !concernsOthers || e.alone() {
		return
	}
	notice := &owner.Request{Op: owner.Forget, N: max(0, r.answer.Used), Policy: r.Policy, Key: strings.Clone(r.Key),
		Partition: r.Partition}
	e.tellAll(ctx, notice, now)
}

// tellAll sends a notice to the other members that answer, and waits until each has answered or timed out.
func (e *Engine) tellAll(ctx context.Context, notice *owner.Request, now int64) {
	var acks []acknowledgement
	for _, name := range e.members.Routes().Names {
		peer := e.members.Peer(name)
		if peer == e.members.Self || !e.members.Available(peer, now) {
			continue
		}
		ack := make(acknowledgement, 2)
		if e.asks.Start(&forward.Ask{Request: notice, Caller: ack, To: peer}, now) {
			acks = append(acks, ack)
		}
	}
	for _, ack := range acks {
		if e.loops.await(ctx, ack) != waitDone {
			return
		}
	}
}

// acknowledgement gets a value when an ask has ended. It needs room for two: an answer may follow a timeout.
type acknowledgement chan struct{}

func (a acknowledgement) Answered(*owner.Decision, int64) { a <- struct{}{} }
func (a acknowledgement) TimedOut(int64)                  { a <- struct{}{} }
