package hybrid

import (
	"bytes"
	"sync/atomic"

	"github.com/jatah-io/jatah/hybrid/internal/forward"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/wire"
	"github.com/jatah-io/jatah/ring"
)

// Call is one request to the Handler at the owner of a slot. It may be used again after Wait.
type Call struct {
	Slot    int
	Request []byte
	// Slow says that the handler may run long. The call then shares no message with quick calls.
	Slow bool

	// Reply is the handler's answer. Its buffer is used again.
	Reply []byte
	// Err is ErrUnreachable if the request may have been carried out.
	// It is ErrUndecided, ErrNoHandler or ErrClosed if the request was not carried out.
	Err error

	waiting bool
	done    chan struct{}
}

// Start begins a call. If this node can decide, the handler runs at once and done is true. Otherwise use Call.Wait.
// Calls that are under way at the same time have no order.
func (v *Values) Start(c *Call) (done bool) {
	e := v.e
	c.Reply = c.Reply[:0]
	c.Err = nil
	if e.closed() {
		c.Err = ErrClosed
		return true
	}
	if e.members.Routes().Owners[v.partitionOf(c.Slot)] == e.members.Self {
		if answer, status := v.handle(c.Slot, c.Request, c.Reply); status == owner.OK {
			c.Reply = answer
			return true
		}
	}
	if c.done == nil {
		c.done = make(chan struct{}, 1)
	}
	c.waiting = true
	v.send(c)
	return false
}

// Wait returns when the call has its result. It waits through a hand-off or a fail-over, by default for up to 1.5 s.
// That time begins again as long as members hand records over, up to 30 s in all.
func (c *Call) Wait() {
	if c.waiting {
		<-c.done
		c.waiting = false
	}
}

// pendingCall is a call that waits for the owner of its slot.
type pendingCall struct {
	asks    *forward.Client
	call    *Call
	request owner.Request
	ask     forward.Request
	ended   atomic.Bool
}

func (v *Values) send(c *Call) {
	e := v.e
	now := e.Now()
	body := encoded(func(w *wire.Writer) {
		defer w.End(w.Begin())
		w.Uint(uint64(c.Slot))
		w.Blob(c.Request)
	})
	p := &pendingCall{asks: e.forwarder, call: c}
	p.request = owner.Request{Op: owner.Run, Policy: anyThrottle, Body: body, Partition: v.partitionOf(c.Slot)}
	p.ask = forward.Request{Body: &p.request, Handler: p, Class: forward.Programs, Patience: forward.Persistent}
	if c.Slow {
		p.ask.Class = forward.SlowPrograms
	}
	longOutage := !e.alone() && e.members.WithoutLease(now) > v.e.forwarder.FailoverTimeout()
	if longOutage {
		p.end(nil, ErrUndecided)
		return
	}
	if !e.forwarder.Start(&p.ask, now) {
		p.end(nil, ErrUndecided)
	}
}

// Answered takes in the outcome of an attempt.
func (p *pendingCall) Answered(d *owner.Decision, now int64) {
	switch d.Status {
	case owner.OK:
		p.end(d.Body, nil)
	case owner.Denied:
		p.end(nil, ErrNoHandler)
	case owner.Retry:
		if !p.asks.Retry(&p.ask, now) {
			p.end(nil, ErrUndecided)
		}
	default:
		p.end(nil, ErrUnreachable)
	}
}

// TimedOut ends a call that the owner may still carry out.
func (p *pendingCall) TimedOut(int64) { p.end(nil, ErrUnreachable) }

func (p *pendingCall) end(answer []byte, err error) {
	if p.ended.Swap(true) {
		return
	}
	p.call.Reply = append(p.call.Reply, answer...)
	p.call.Err = err
	p.call.done <- struct{}{}
}

// serve carries out a call that has come in a message.
func (v *Values) serve(r *owner.Request, d *owner.Decision) {
	var slot uint64
	var request []byte
	ok := decoded(r.Body, func(in *wire.Reader) {
		defer in.End(in.Begin())
		slot = in.Uint()
		request = in.Blob()
	})
	if !ok || slot >= ring.Slots {
		v.e.stats.Malformed.Add(1)
		return
	}
	d.Body, d.Status = v.handle(int(slot), request, nil)
}

// encoded returns what write writes.
func encoded(write func(*wire.Writer)) []byte {
	w := wire.GetWriter()
	defer w.Release()
	write(w)
	return bytes.Clone(w.Bytes())
}

// notice returns a message for receiveNotice: its kind, and the group of fields that write writes.
func notice(kind uint64, write func(*wire.Writer)) []byte {
	return encoded(func(w *wire.Writer) {
		w.Uint(kind)
		defer w.End(w.Begin())
		write(w)
	})
}

// decoded lets read read a message, and says whether the message was well-formed.
func decoded(msg []byte, read func(*wire.Reader)) (ok bool) {
	in := wire.GetReader(msg)
	defer in.Release()
	read(in)
	return in.Err() == nil
}
