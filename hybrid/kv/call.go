package kv

import (
	"bytes"
	"errors"
	"sync/atomic"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/forward"
	"github.com/jatah-io/jatah/hybrid/internal/kvhost"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/wire"
)

// ErrNoHandler says that the owner of the values has not called Values.Serve.
var ErrNoHandler = errors.New("jatah: the owner of the key has no handler for values")

// MaxCallBytes bounds the request of a Call, and its reply.
const MaxCallBytes = 2 << 20

// Call is one request to the Handler at the owner of the values. It can be reused after Wait.
type Call struct {
	Request []byte
	// Slow says that the handler may run long. The call then shares no message with quick calls.
	Slow bool

	// Reply is the handler's answer. Its buffer is reused.
	Reply []byte
	// Err is hybrid.ErrUnreachable if the request may have been executed.
	// It is ErrNoHandler, hybrid.ErrUnavailable or hybrid.ErrClosed if it was not.
	Err error

	waiting bool
	done    chan struct{}
}

// Start begins a call. Its result is valid after Call.Wait. If this node is the owner, Start runs the handler.
// Calls that are in flight at the same time may be executed in any order.
func (v *Values) Start(c *Call) {
	c.Reply = c.Reply[:0]
	c.Err = nil
	if v.cfg.Closed() {
		c.Err = v.cfg.ErrClosed
		return
	}
	if m := v.cfg.Members; m.Routes().Owners[v.RingPartitions] == m.Self {
		if answer, status := v.handle(c.Request, c.Reply); status == owner.OK {
			c.Reply = answer
			return
		}
	}
	if c.done == nil {
		c.done = make(chan struct{}, 1)
	}
	c.waiting = true
	v.send(c)
}

// Wait blocks until the call has its result. A value has no fallback, so Wait outlasts a handoff or a failover: by
// default it waits up to 1.5 s. That timeout restarts while a handoff makes progress, up to 30 s in total.
func (c *Call) Wait() {
	if c.waiting {
		<-c.done
		c.waiting = false
	}
}

// Done reports whether Wait would return without blocking.
func (c *Call) Done() bool { return !c.waiting || len(c.done) > 0 }

// anyPolicy fills the place that every forwarded request has for a policy.
var anyPolicy = func() *owner.Policy {
	rule, _ := bucket.Parse("1/s")
	return new(owner.NewPolicy(budget.ValueTable, quota.Quota{}, rule))
}()

// forwardedCall is a call that waits for the owner.
type forwardedCall struct {
	cfg     *kvhost.Config
	call    *Call
	request owner.Request
	fwd     forward.Request
	ended   atomic.Bool
}

func (v *Values) send(c *Call) {
	cfg := &v.cfg
	now := cfg.Now()
	w := wire.GetWriter()
	group := w.Begin()
	w.Blob(c.Request)
	w.End(group)
	body := owner.Opaque(bytes.Clone(w.Bytes()))
	w.Release()
	p := &forwardedCall{cfg: cfg, call: c}
	p.request = owner.Request{Op: owner.Run, Policy: anyPolicy, Args: body, Partition: v.RingPartitions}
	p.fwd = forward.Request{Body: &p.request, Handler: p, Class: forward.Calls, Patience: forward.Persistent}
	if c.Slow {
		p.fwd.Class = forward.SlowCalls
	}
	longOutage := cfg.Network != nil && cfg.Members.WithoutLease(now) > cfg.Forward.FailoverTimeout()
	if longOutage || !cfg.Forward.Start(&p.fwd, now) {
		p.end(nil, cfg.ErrUnavailable)
	}
}

// Answered handles the outcome of an attempt.
func (p *forwardedCall) Answered(d *owner.Decision, now int64) {
	switch d.Status {
	case owner.OK:
		p.end(owner.As[owner.Opaque](d.Result), nil)
	case owner.Denied:
		p.end(nil, ErrNoHandler)
	case owner.Retry:
		if !p.cfg.Forward.Retry(&p.fwd, now) {
			p.end(nil, p.cfg.ErrUnavailable)
		}
	default:
		p.end(nil, p.cfg.ErrUnreachable)
	}
}

// TimedOut ends a call that the owner may still execute.
func (p *forwardedCall) TimedOut(int64) { p.end(nil, p.cfg.ErrUnreachable) }

func (p *forwardedCall) end(answer []byte, err error) {
	if p.ended.Swap(true) {
		return
	}
	p.call.Reply = append(p.call.Reply, answer...)
	p.call.Err = err
	p.call.done <- struct{}{}
}
