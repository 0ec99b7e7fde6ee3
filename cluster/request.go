package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/roundtrip"
)

// A request is carried out at most once by way of slots, as in the sessions of NFS 4.1 (RFC 8881, 2.10.6).
// The caller puts each request into a free slot. The id of the request is a number that only grows, followed by the
// slot. The receiver remembers the last id of each slot, with its answer. A higher id is a new request, and frees that
// answer. The same id is a repeat. A lower id is a straggler or a replay. A stuck request holds only its own slot.
//
// This file has the caller's side, and serve.go the receiver's.

// Errors of sending; match with errors.Is.
var (
	// ErrUnknownMember means that the view has no such member, or that the name is this node's own.
	ErrUnknownMember = errors.New("jatah: no such member")
	// ErrTooLarge means that the message exceeds MaxMessage (for Send) or MaxTransfer.
	ErrTooLarge = errors.New("jatah: message is too large")
	// ErrClosed means that the node has left or was closed.
	ErrClosed = errors.New("jatah: closed")
	// ErrRemote wraps the text of an error from the receiver's handler.
	ErrRemote = errors.New("jatah: remote error")
)

// MaxTransfer is the size of the largest request and of the largest answer, in bytes.
const MaxTransfer = 16 << 20

const (
	// maxSlots is how many requests to one process may wait for their answers.
	maxSlots = 4096
	// minResend and maxResend bound the time before an overdue request is sent again. Profile WAN waits longer.
	minResend = 5 * time.Millisecond
	maxResend = 100 * time.Millisecond
	// requestTimeout is how long a request is repeated, and so how long its answer may be needed.
	requestTimeout = 30 * time.Second
)

// calls are the requests to one process that wait for their answers.
type calls struct {
	mu      sync.Mutex
	slots   []*call        // nil: free
	free    []int          // a stack, so that the next request frees the last answer
	path    roundtrip.Path // of the network alone
	delay   time.Duration  // by how much an answer takes longer than path, on average; 0: none has come yet
	firstAt time.Time      // the zero of the clock of path
	timer   *time.Timer    // wakes resendLoop; nil while that does not run
	due     time.Time      // of the timer. An answer leaves the timer alone, so most requests never touch it
}

type call struct {
	message
	done       func([]byte, error)
	began, due time.Time
	wait       time.Duration // before due
	resent     bool
}

// Request sends msg to a member's Events.Request and repeats it until the answer comes. The member carries it out at
// most once. Request never blocks and does not keep msg. Requests may overtake each other.
//
// If Request returns an error, nothing was sent and done is not called: ErrUnknownMember, ErrTooLarge, ErrBusy,
// ErrClosed. Otherwise done runs exactly once, on another goroutine and with no lock held. As a rule that goroutine
// reads the packets, so done must not block. reply is valid only during the call.
//
// An error given to done leaves open whether the request was carried out. It is context.DeadlineExceeded after 30 s,
// ErrUnknownMember if the process has left or was replaced, ErrRemote or ErrClosed. A request goes on while the member
// is only taken for failed.
func (c *Cluster) Request(to string, msg []byte, done func(reply []byte, err error)) error {
	p, err := c.peer(to)
	if err == nil {
		_, err = c.startRequest(p, kindRequest, msg, done)
	}
	return err
}

// Call is a Request to a member's Events.Call that waits for the answer. It also ends with ctx, and when the member
// is taken for failed.
func (c *Cluster) Call(ctx context.Context, to string, req []byte) ([]byte, error) {
	p, err := c.peer(to)
	if err != nil {
		return nil, err
	}
	return c.roundTrip(ctx, p, kindCall, req)
}

// roundTrip begins a request and waits for its end.
func (c *Cluster) roundTrip(ctx context.Context, p *peer, k kind, body []byte) (reply []byte, err error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("jatah: call to %s: %w", p.name, err)
	}
	ended := make(chan error, 1)
	id, err := c.startRequest(p, k, body, func(b []byte, err error) {
		reply = bytes.Clone(b)
		ended <- err
	})
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { c.giveUp(p, id, ctx.Err()) })
	defer stop()
	err = <-ended
	return reply, err
}

// startRequest puts a request into a slot and sends it.
func (c *Cluster) startRequest(p *peer, k kind, body []byte, done func([]byte, error)) (id uint64, err error) {
	if len(body) > MaxTransfer {
		return 0, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(body), MaxTransfer)
	}
	r := &call{done: done, began: time.Now()}
	r.kind = k
	r.body = bytes.Clone(body)
	r.fragmentable = k == kindRequest
	r.direct = k == kindEcho
	if err := c.takeSlot(p, r); err != nil {
		return 0, err
	}
	c.counters.calls.Add(1)
	c.transmit(p, &r.message)
	return r.id, nil
}

// takeSlot gives r a slot and an id, and schedules its repeat.
func (c *Cluster) takeSlot(p *peer, r *call) error {
	s := &p.calls
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.ctx.Err() != nil {
		return ErrClosed
	}
	if len(s.free) == 0 {
		if len(s.slots) == maxSlots {
			c.counters.dropBusy.Add(1)
			return ErrBusy
		}
		s.free = append(s.free, len(s.slots))
		s.slots = append(s.slots, nil)
	}
	r.wait = p.resendAfter()
	r.due = r.began.Add(r.wait)
	if s.timer == nil {
		timer := time.NewTimer(r.wait)
		if !c.spawn(func() { c.resendLoop(p, timer) }) {
			return ErrClosed
		}
		s.timer = timer
		s.due = r.due
	} else if r.due.Before(s.due) {
		s.timer.Reset(r.wait)
		s.due = r.due
	}
	slot := s.free[len(s.free)-1]
	s.free = s.free[:len(s.free)-1]
	s.slots[slot] = r
	r.id = c.lastID.Add(maxSlots) + uint64(slot)
	return nil
}

// release frees the slot of a request. Only the first caller gets the request, and must call its done.
func (p *peer) release(id uint64, answered bool) *call {
	s := &p.calls
	slot := int(id % maxSlots)
	s.mu.Lock()
	defer s.mu.Unlock()
	if slot >= len(s.slots) || s.slots[slot] == nil || s.slots[slot].id != id {
		return nil
	}
	r := s.slots[slot]
	s.slots[slot] = nil
	s.free = append(s.free, slot)
	if answered && len(r.body) <= maxFragmented {
		p.measure(r)
	}
	return r
}

// answered takes an answer or a remote error.
func (p *peer) answered(f frame) {
	if !p.fits(f.body) {
		_ = p.out.add(kindAck, f.id, nil) // too large to be kept until the slot is used again
	}
	r := p.release(f.id, true)
	switch {
	case r == nil: // The request has ended already.
	case f.kind == kindError:
		r.done(nil, fmt.Errorf("%w: %s: %s", ErrRemote, p.name, f.body))
	default:
		r.done(f.body, nil)
	}
}

// giveUp ends a request with an error, unless it has ended.
func (c *Cluster) giveUp(p *peer, id uint64, err error) {
	r := p.release(id, false)
	if r == nil {
		return
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		c.counters.timeouts.Add(1)
	}
	r.done(nil, fmt.Errorf("jatah: call to %s: %w", p.name, err))
}

// resendLoop repeats and ends the requests to one process. It runs until Close, or until it has long been idle.
func (c *Cluster) resendLoop(p *peer, timer *time.Timer) {
	for {
		slept := time.Now()
		select {
		case <-timer.C:
		case <-c.ctx.Done():
		}
		closed := c.ctx.Err() != nil
		idle := time.Since(slept) > requestTimeout/2
		due, last := p.overdue(closed, idle)
		for _, r := range due {
			c.resend(p, r)
		}
		if last {
			return
		}
	}
}

// resend repeats a request, or ends it if no answer can come.
func (c *Cluster) resend(p *peer, r *call) {
	if err := c.reasonToGiveUp(p, r); err != nil {
		c.giveUp(p, r.id, err)
		return
	}
	c.counters.resends.Add(1)
	c.transmit(p, &r.message)
	if !p.fits(r.body) {
		_ = p.out.add(kindPoll, r.id, nil) // perhaps only the answer was lost
	}
}

// overdue lists the requests whose time has come, and sets the timer. last says that resendLoop must end.
func (p *peer) overdue(closed, idle bool) (due []*call, last bool) {
	s := &p.calls
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = now.Add(requestTimeout)
	for _, r := range s.slots {
		if r == nil {
			continue
		}
		if closed || !r.due.After(now) {
			r.wait = min(2*r.wait, max(maxResend, p.firstResend))
			r.due = now.Add(r.wait)
			r.resent = true
			due = append(due, r)
		}
		if r.due.Before(s.due) {
			s.due = r.due
		}
	}
	unused := idle && len(s.free) == len(s.slots)
	if closed || unused {
		s.timer = nil
		return due, true
	}
	s.timer.Reset(max(s.due.Sub(now), time.Millisecond)) // many overdue requests share one look at the slots
	return due, false
}

// reasonToGiveUp returns the reason to give up a request, or nil.
func (c *Cluster) reasonToGiveUp(p *peer, r *call) error {
	s := c.snap.Load()
	holder := s.byName[p.name]
	age := time.Since(r.began)
	switch {
	case c.ctx.Err() != nil:
		return ErrClosed
	case age >= requestTimeout:
		return context.DeadlineExceeded
	case r.kind != kindRequest:
		if s.byProc[p.proc] != p {
			return ErrUnknownMember
		}
	case holder != p && age >= maxResend: // the last answers of a process that leaves may be on their way
		c.mu.Lock()
		defer c.mu.Unlock()
		if holder != nil || p.left {
			return ErrUnknownMember
		}
	}
	return nil
}

// resendAfter is the time before the first repeat of a request. Called with calls.mu held.
func (p *peer) resendAfter() time.Duration {
	path := time.Duration(p.calls.path.Load())
	return path + path/4 + p.slack()
}

// slack is for how long an answer may be overdue. Called with calls.mu held.
func (p *peer) slack() time.Duration {
	if p.calls.delay == 0 {
		return p.firstResend
	}
	return min(max(4*p.calls.delay, minResend), max(maxResend, p.firstResend))
}

// measure takes in the time of an answer. It averages the delay as TCP does the round trip (Jacobson, 1988).
// Called with calls.mu held.
func (p *peer) measure(r *call) {
	s := &p.calls
	if s.delay == 0 { // a first answer may be late for many reasons, so the path begins at nothing and has to rise
		s.firstAt = r.began
		s.path.Add(0, 0)
	}
	took := time.Since(r.began)
	if r.kind == kindRequest { // the handler of a call may take long
		s.path.Add(int64(took), int64(r.began.Sub(s.firstAt)+took))
	}
	delay := max(took-time.Duration(s.path.Load()), 1)
	if r.resent {
		// A packet was lost, or the round trip has grown. A little more than the average suits both cases.
		delay = min(delay, p.slack()/3)
	}
	if s.delay == 0 {
		s.delay = delay
	}
	s.delay += (delay - s.delay) / 8
}
