package hybrid

import (
	"context"
	"strings"
	"sync/atomic"

	"github.com/jatah-io/jatah/hybrid/internal/ask"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// Pending is a request that waits for an owner. The answer, the timeout and the caller's context race to end it.
type Pending struct {
	request
	ask   ask.Ask
	ended atomic.Bool
	then  func(*request) // gets the result; if nil, done gets it
	done  chan *request
}

// ask sends a copy of r to its owner. It returns nil if no owner is available.
func (r *request) ask(now int64, then func(*request)) *Pending {
	e := r.limit.e
	if r.def.Split || e.members.Available(r.to, now) {
		r.report(now)
		p := &Pending{request: *r, then: then}
		p.waited = true
		if r.Op != owner.Report {
			p.Key = strings.Clone(r.Key) // the caller's key may lie in a buffer
		}
		if then == nil {
			p.done = make(chan *request, 1)
		}
		f := r.def.spec.Fallback
		p.ask = ask.Ask{Request: &p.Request, Caller: (*caller)(p), Class: r.class(), Ordered: r.purpose == InOrder,
			Heard: r.entry.Heard(), Patient: f == FallbackWait || f == FallbackDeny, Lasting: r.quiet && r.repeatable()}
		if r.def.Split {
			p.ask.To = r.to
		}
		if e.asks.Start(&p.ask, now) {
			r.countIn(&e.stats.asks)
			return p
		}
	}
	r.countIn(&e.stats.silent)
	return nil
}

// repeatable says that the request may be carried out twice. So it need not wait for an owner that may be dead.
func (r *request) repeatable() bool {
	return r.Op == owner.Report || r.Op == owner.Hold || r.Op == owner.Release
}

func (r *request) class() ask.Class {
	switch {
	case r.Policy.Confirmed():
		return ask.Confirmed
	case r.quiet && !r.returning:
		return ask.Background
	}
	return ask.Plain
}

// wait returns the request with its result.
func (p *Pending) wait(ctx context.Context) *request {
	select {
	case r := <-p.done:
		return r
	case <-ctx.Done():
	}
	if p.ended.Swap(true) {
		return <-p.done
	}
	p.limit.e.stats.canceled.Add(1)
	d := Decision{Mode: p.def.spec.Mode, Source: SourceDeny, Err: ctx.Err()}
	return &request{limit: p.limit, def: p.def, result: d}
}

// end delivers the result that r has.
func (p *Pending) end(r *request, now int64) {
	deliver := p.then
	if deliver == nil {
		deliver = p.deliver
	}
	if r.answer.Status != owner.Full || !r.overflow(now) || r.start(now, deliver) == nil {
		deliver(r)
	}
}

func (p *Pending) deliver(r *request) { p.done <- r }

// caller is a Pending as package ask sees it.
type caller Pending

// Answered takes in the outcome of an attempt.
func (c *caller) Answered(d *owner.Decision, now int64) {
	p, e := (*Pending)(c), c.limit.e
	p.hear(d, p.ask.Sent, now)
	// A refund that may have been carried out is not repeated. Giving it twice would let too much in.
	repeat := d.Status == owner.Retry || d.Status == owner.Unknown && p.Op != owner.Refund
	if repeat && !p.ended.Load() && e.asks.Again(&p.ask, now) {
		return
	}
	if p.ended.Swap(true) {
		p.late(d, now)
		return
	}
	r := &p.request
	r.answer = *d
	r.sent, r.at = p.ask.Sent, p.ask.Decided
	switch {
	case d.Status == owner.Retry || d.Status == owner.Unknown:
		r.countIn(&e.stats.timedOut)
		r.fallBack(now)
	case d.Status == owner.Refused && r.onCredit(now): // another answer has brought credit meanwhile
	default:
		r.conclude(now)
		if !r.quiet {
			e.stats.asking.note(now - p.ask.Began)
		}
	}
	p.end(r, now)
}

// TimedOut lets the fallback decide, although the owner may still carry the request out.
func (c *caller) TimedOut(now int64) {
	p := (*Pending)(c)
	if p.quiet && !p.repeatable() || p.ended.Swap(true) {
		return
	}
	r := p.request // Answered may read the original meanwhile
	r.countIn(&r.limit.e.stats.timedOut)
	r.underWay = !r.repeatable()
	r.fallBack(now)
	p.end(&r, now)
}

// late corrects the owner's count after an outcome that nobody waits for any more.
func (p *Pending) late(d *owner.Decision, now int64) {
	e, next := p.limit.e, p.Request
	next.Force = true
	switch {
	case p.Op == owner.Take && d.Status == owner.OK:
		if p.def.spec.Fallback == FallbackShare && e.fallback.Cancel(&next, false, now) {
			return // the fallback has let the request in, and now the owner has counted it
		}
		next.Op, next.At, next.Reset = owner.Refund, p.ask.Decided, d.ResetAfter
	case (p.Op == owner.Acquire || p.Op == owner.Hold) && (d.Status == owner.OK || d.Status == owner.Unknown):
		next.Op = owner.Hold // see Engine.payOne: it becomes a release unless the fallback has given the permit
	case p.Op == owner.Release: // its owner may have been replaced meanwhile
	case !mustBeTold(p.Op, d.Status):
		return
	}
	e.fallback.Owe(next, now)
	e.loops.wake()
}

// mustBeTold says that an operation with this outcome has to reach the owner later.
func mustBeTold(op owner.Op, outcome owner.Status) bool {
	switch op {
	case owner.Charge, owner.Hold, owner.Release:
		return outcome == owner.Retry || outcome == owner.Unknown
	case owner.Refund:
		return outcome == owner.Retry
	}
	return false
}
