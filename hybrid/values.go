package hybrid

import (
	"bytes"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/ask"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/value"
	"github.com/jatah-io/jatah/internal/keyspace"
	"github.com/jatah-io/jatah/internal/wire"
	"github.com/jatah-io/jatah/ring"
)

// ErrNoProgram says that the owner of a slot has not called Values.Serve.
var ErrNoProgram = errors.New("jatah: the owner of the key does not serve Redis commands")

// Values is the part of an engine that the Redis port uses. It is safe for concurrent use.
type Values struct {
	e         *Engine
	owner     atomic.Pointer[value.Owner] // nil before Serve
	credit    *value.Book
	throttles throttles
	servedAt  int64 // when Serve was called

	backedUp        atomic.Pointer[[]*backupGroup] // by partition; nil before the first member table
	throttlesFullAt atomic.Int64                   // when a new key of a throttle last found no room
}

// Values returns the engine's values.
func (e *Engine) Values() *Values { return &e.values }

// Serve names the program that carries out the calls for this node's slots. Call it once, on every member.
func (v *Values) Serve(p keyspace.Program) {
	e := v.e
	v.servedAt = e.Now()
	v.owner.Store(value.NewOwner(value.Config{Store: e.owner.Store, Partitions: e.cfg.Ring.Partitions, Program: p,
		Now: e.Now, CreditTTL: e.cfg.ttl(), Room: v.room, Crowded: v.crowded, Hurry: v.hurry, Throttled: v.throttled}))
}

// Call is one request to the program at the owner of a slot. It may be used again after Wait.
type Call struct {
	Slot    int
	Request []byte
	// Busy is optional. It says that the request has only increments like this one, so credit is welcome.
	Busy keyspace.Increment
	// Slow says that the program may run long. The call then shares no message with quick calls.
	Slow bool

	// Reply is the program's answer. Its buffer is used again.
	Reply []byte
	// Err is ErrUnreachable if the request may have been carried out.
	// It is ErrUndecided, ErrNoProgram or ErrClosed if the request was not carried out.
	Err error

	waiting bool
	done    chan struct{}
}

// Start begins a call. If this node can decide, the program runs at once and done is true. Otherwise use Call.Wait.
// Calls that are under way at the same time have no order.
func (v *Values) Start(c *Call) (done bool) {
	e, r := v.e, value.Request{Slot: c.Slot, Body: c.Request}
	c.Reply, c.Err = c.Reply[:0], nil
	if e.closed() {
		c.Err = ErrClosed
		return true
	}
	here := e.members.Routes().Owners[value.Partition(c.Slot, e.cfg.Ring.Partitions)] == e.members.Self
	if reply := (value.Reply{Body: c.Reply}); here && v.run(e.members.Process(), &r, &reply) == owner.OK {
		c.Reply = reply.Body
		return true
	}
	if c.done == nil {
		c.done = make(chan struct{}, 1)
	}
	c.waiting = true
	p, now := &pendingCall{values: v, request: r, call: c}, e.Now()
	if !here && c.Busy.N > 0 && c.Busy.Window > 0 && !e.leaving.Load() {
		p.askForCredit(now)
	}
	p.send(now)
	return false
}

// Wait returns when the call has its result. It waits through a hand-off or a fail-over, by default for up to 1.5 s.
func (c *Call) Wait() {
	if c.waiting {
		<-c.done
		c.waiting = false
	}
}

// patience is how long a call waits for an owner, in nanoseconds.
func (v *Values) patience() int64 { return 2*v.e.cfg.ttl() + 10*int64(v.e.cfg.AskTimeout) }

// WaitForStart lets a take wait like a Call while the node joins its cluster. Until then a take has no fallback.
func (v *Values) WaitForStart() {
	if m := v.e.members; !m.Started() {
		select {
		case <-m.Ready():
		case <-time.After(time.Duration(v.servedAt + v.patience() - v.e.Now())):
		}
	}
}

// OnCredit decides an increment of a busy counter in local memory. value is this node's estimate, and never too high.
// Without ok nothing has happened, and a Call with Busy comes next.
func (v *Values) OnCredit(inc keyspace.Increment) (value int64, added, ok bool) {
	if c := v.credit.Find(inc.Key); c != nil {
		return c.Spend(&inc, v.e.Now())
	}
	return 0, false, false
}

// SlotRange is the slots from First to Last, which one node owns.
type SlotRange struct {
	First, Last int
	Node        string
}

// Owners lists the owners of all slots in their order. The list is empty until the node has a member table.
func (v *Values) Owners() (ranges []SlotRange) {
	owners := v.e.members.Routes().Owners
	for slot := range keyspace.Slots {
		switch o, last := owners[value.Partition(slot, len(owners))], len(ranges)-1; {
		case o == nil:
			return nil
		case last >= 0 && ranges[last].Node == o.Name:
			ranges[last].Last = slot
		default:
			ranges = append(ranges, SlotRange{slot, slot, o.Name})
		}
	}
	return ranges
}

// Len returns the number of values that this node owns. Deleted and expired ones count until their eviction.
func (v *Values) Len() int {
	records := map[string]int{}
	v.e.owner.Store.Count(records)
	return records[value.Table]
}

// pendingCall is a request that waits for the owner of a slot.
type pendingCall struct {
	values   *Values
	request  value.Request
	call     *Call          // nil: the request only returns credit
	counter  *value.Counter // nil: the request says nothing about credit
	envelope owner.Request
	ask      ask.Ask
	ended    atomic.Bool
}

func (p *pendingCall) askForCredit(now int64) {
	v, key := p.values, p.call.Busy.Key
	p.request.Busy = p.call.Busy
	c := v.credit.Find(key)
	if c != nil && v.credit.Report(c, &p.request, now) {
		p.counter = c
	} else if c == nil && v.e.credit.Use(ring.Hash(0, value.Table, key), now, value.BusyAfter) == value.BusyAfter {
		v.credit.Add(key, now)
	}
}

func (p *pendingCall) send(now int64) {
	e := p.values.e
	p.envelope = owner.Request{Op: owner.Run, Policy: anyThrottle, Body: encoded(p.request.Write),
		Partition: value.Partition(p.request.Slot, e.cfg.Ring.Partitions)}
	// No fallback can stand in for a value, so the call outlasts a fail-over. In a longer outage it ends at once.
	patience := p.values.patience()
	p.ask = ask.Ask{
		Request: &p.envelope, Caller: p, Class: ask.Programs, Heard: p.counter != nil, Until: now + patience,
	}
	if p.call != nil && p.call.Slow {
		p.ask.Class = ask.SlowPrograms
	}
	if !e.alone() && e.members.WithoutLease(now) > patience || !e.asks.Start(&p.ask, now) {
		p.end(nil, ErrUndecided)
	}
}

func encoded(write func(*wire.Writer)) []byte {
	w := writers.Get().(*wire.Writer)
	defer writers.Put(w)
	w.Reset()
	write(w)
	return bytes.Clone(w.Bytes())
}

func decoded(msg []byte, read func(*wire.Reader)) (ok bool) {
	in := readers.Get().(*wire.Reader)
	defer readers.Put(in)
	in.Reset(msg)
	read(in)
	return in.Err() == nil
}

// Answered takes in the outcome of an attempt.
func (p *pendingCall) Answered(d *owner.Decision, now int64) {
	var reply value.Reply
	switch {
	case d.Status == owner.OK && decoded(d.Body, reply.Read):
		p.end(&reply, nil)
	case d.Status == owner.Refused:
		p.end(nil, ErrNoProgram)
	case d.Status != owner.Retry:
		p.end(nil, ErrUnreachable)
	case !p.values.e.asks.Again(&p.ask, now):
		p.end(nil, ErrUndecided)
	}
}

// TimedOut ends a call that the owner may still carry out.
func (p *pendingCall) TimedOut(int64) { p.end(nil, ErrUnreachable) }

func (p *pendingCall) end(reply *value.Reply, err error) {
	if p.ended.Swap(true) {
		return
	}
	if p.counter != nil {
		p.values.credit.Answered(p.counter, &p.request, reply, p.ask.Sent)
	}
	if c := p.call; c != nil {
		if c.Err = err; err == nil {
			c.Reply = append(c.Reply, reply.Body...)
		}
		c.done <- struct{}{}
	}
}

// giveBack returns the credit of a counter, which may be nil.
func (v *Values) giveBack(c *value.Counter, now int64) {
	if p := (&pendingCall{values: v, counter: c}); c != nil && v.credit.Report(c, &p.request, now) {
		p.send(now)
	}
}

// tick returns credit whose life is over. A node that leaves returns all.
func (v *Values) tick(now int64) {
	for _, c := range v.credit.Due(now, v.e.leaving.Load()) {
		v.giveBack(c, now)
	}
}

// serve carries out a request that has come in a message.
func (v *Values) serve(envelope *owner.Request, d *owner.Decision) {
	var r value.Request
	var reply value.Reply
	if !decoded(envelope.Body, r.Read) {
		v.e.stats.malformed.Add(1)
	} else if d.Status = v.run(envelope.From, &r, &reply); d.Status == owner.OK {
		d.Body = encoded(reply.Write)
	}
}

// run lets this node's owner carry out a request, and passes its recalls on.
func (v *Values) run(from uint64, r *value.Request, reply *value.Reply) owner.Status {
	e, o := v.e, v.owner.Load()
	if o == nil {
		return owner.Refused
	}
	recalls, done := o.Run(from, r, reply)
	if done {
		return owner.OK
	}
	for _, recall := range recalls {
		if holder := e.members.Running(recall.Holder); holder == e.members.Self {
			v.giveBack(v.credit.Find(recall.Key), e.Now())
		} else if holder != nil {
			var w wire.Writer
			w.Uint(kindRecallCounter)
			w.String(recall.Key)
			_ = e.cfg.Network.Send(holder.Name, w.Bytes()) // the next attempt recalls again
		}
	}
	return owner.Retry
}

func (v *Values) hurry(partition int, key string) {
	if e := v.e; e.owner.Store.Lag(partition, e.Now()) < int64(e.cfg.AskTimeout) {
		e.owner.Store.Confirm(partition, value.Table, strings.Clone(key), func() {})
		e.loops.wake()
	}
}
