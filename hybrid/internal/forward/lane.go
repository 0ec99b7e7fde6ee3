package forward

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/membership"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/wire"
)

// The first field of a message with requests.
const (
	Kind         = 'A'
	KindPrograms = 'V' // of the classes Programs and SlowPrograms
)

// Class sorts the asks for one owner. Each class has its own lane, so no class waits behind another.
type Class uint8

// The classes.
const (
	Plain        Class = iota // the owner answers at once
	Confirmed                 // their answers wait for the backup
	Background                // reports and debts: nobody waits for them
	Programs                  // operations on values
	SlowPrograms              // those that are known to run long
	StandIn                   // for a stand-in; they get one short wait
)

const (
	// window is how many asks of a lane may be on their way. Those of several nodes fit into a socket buffer.
	window = 256
	// eagerCalls is how many calls of a lane leave at once. Further asks gather, as in Nagle's algorithm: until an
	// answer comes, a packet is full, or gatherFor is over.
	eagerCalls = 2
	fullPacket = 28 // about how many asks fill a packet
	gatherFor  = int64(2 * time.Millisecond)
)

type laneID struct {
	to      *membership.Peer
	class   Class
	ordered bool // see Ask.Ordered
	heard   bool // see Ask.Heard. New keys come in floods, and busy keys must not wait behind them.

	// voidable asks lose their whole reply if the partition of one of them moves before the backup has confirmed it.
	// They are safe to repeat, but a take in the same message would be charged twice.
	voidable bool
}

// lane is the asks of one class for one owner.
type lane struct {
	laneID
	queue              []*Ask
	calls              []*call // on their way
	inFlight           int     // asks in them
	overdue            int     // of these asks, those that have timed out
	sentAt, answeredAt int64
}

// busy says that an ask is part of a backlog. For a new key, a shorter queue already counts as a backlog.
func (l *lane) busy(a *Ask) bool {
	waiting := l.inFlight - l.overdue + len(l.queue)
	if a.Heard {
		return waiting >= window
	}
	return waiting >= window/4
}

// call is one message and the asks in it.
type call struct {
	lane *lane
	asks []*Ask
	msg  *wire.Writer
}

var (
	writers = sync.Pool{New: func() any { return new(wire.Writer) }}
	readers = sync.Pool{New: func() any { return new(wire.Reader) }}
)

// pack appends the messages that may leave now.
func (c *Client) pack(calls []*call, l *lane, now int64) []*call {
	for {
		for len(l.queue) > 0 && l.queue[0].timedOut() {
			l.pop()
		}
		if len(l.queue) == 0 || l.inFlight >= window || c.gathers(l, now) {
			return calls
		}
		x := c.write(l, now)
		l.calls = append(l.calls, x)
		l.inFlight += len(x.asks)
		l.sentAt = now
		calls = append(calls, x)
	}
}

// gathers says that the queued asks of a lane wait for more asks, or for an answer.
func (c *Client) gathers(l *lane, now int64) bool {
	if l.ordered { // packets may overtake each other, so one large message goes at a time, unless it takes long
		return len(l.calls) > 0 && now < l.sentAt+c.Wait(l.to)/4
	}
	enoughCalls := len(l.calls) >= eagerCalls
	packetHasRoom := len(l.queue) < fullPacket
	return enoughCalls && packetHasRoom && now < l.sentAt+gatherFor
}

func (l *lane) pop() {
	l.queue[0] = nil
	l.queue = l.queue[1:]
}

// write moves asks from the queue into a message, so that the message and its reply fit into a packet each.
// Only an ordered lane writes larger messages. A policy is written at its first use.
func (c *Client) write(l *lane, now int64) *call {
	w := writers.Get().(*wire.Writer)
	w.Reset()
	if l.class == Programs || l.class == SlowPrograms {
		w.Uint(KindPrograms)
	} else {
		w.Uint(Kind)
	}
	head := w.Begin()
	w.Uint(c.cfg.Members.Process())
	w.Int(now)
	w.End(head)
	x := &call{lane: l, msg: w, asks: make([]*Ask, 0, min(len(l.queue), 2*fullPacket))}
	policies := make([]*owner.Policy, 0, 8)
	room := c.cfg.MaxMessage()
	if l.ordered {
		room *= window / fullPacket // one message carries a whole window
	}
	replySize := w.Len()
	for ; len(l.queue) > 0; l.pop() {
		a := l.queue[0]
		if a.timedOut() {
			continue
		}
		start := w.Len()
		i := slices.Index(policies, a.Request.Policy)
		w.Int(int64(i)) // -1 says that a new policy follows
		if i < 0 {
			policies = append(policies, a.Request.Policy)
			a.Request.Policy.Write(w)
		}
		a.Request.Write(w, now)
		replySize += a.Request.DecisionSize()
		tooLarge := max(w.Len(), replySize) > room
		if tooLarge && len(x.asks) > 0 { // the first ask always goes
			w.Truncate(start)
			break
		}
		a.inFlight = true
		a.Sent = now
		x.asks = append(x.asks, a)
	}
	return x
}

// Read is the owner's side of a call. It reads a message after its first field, and calls decide for each request.
// The request is valid only during that call. Read appends the decisions to reply.
func Read(in *wire.Reader, reply *wire.Writer, m *membership.Members, now int64,
	decide func(r *owner.Request, d *owner.Decision, sent int64)) {
	head := in.Begin()
	from := in.Uint()
	peer := m.Running(from)
	ageKnown := peer == m.Self || peer.ClockKnown()
	sent := m.SentAt(from, in.Int(), now)
	in.End(head)
	replyHead := reply.Begin()
	reply.Int(now)
	reply.End(replyHead)
	policies := make([]*owner.Policy, 0, 8)
	var r owner.Request
	var d owner.Decision
	for in.More() {
		i := in.Int()
		if i < 0 {
			i = int64(len(policies))
			policies = append(policies, owner.ReadPolicy(in))
		} else if i >= int64(len(policies)) {
			in.Fail(errors.New("ask: a request without policy"))
		}
		r.Read(in, sent)
		if in.Err() != nil {
			return
		}
		r.Policy = policies[i]
		r.From = from
		d = owner.Decision{}
		if !ageKnown { // the uses may be of a window that is long over. A sync will bring them.
			r.Usage = owner.Usage{}
		}
		if r.Supported() {
			decide(&r, &d, sent)
		} else {
			d.Status = owner.Unsupported
		}
		d.Unconfirmed = d.Unconfirmed || !ageKnown
		d.Write(reply, r.Op)
	}
}

func (c *Client) send(calls []*call) {
	for _, x := range calls {
		// A call that was sent and has no reply may have been counted. A call that was never sent is safe to repeat.
		done := func(reply []byte, _ error) { c.finish(x, reply, owner.Unknown) }
		if err := c.cfg.Send(x.lane.to, x.msg.Bytes(), done); err != nil {
			c.finish(x, nil, owner.Retry)
		}
		writers.Put(x.msg)
	}
}

// finish ends a call, and sends the next ones. Without a reply, each ask gets failure as its status.
func (c *Client) finish(x *call, reply []byte, failure owner.Status) {
	now := c.cfg.Now()
	l := x.lane
	c.mu.Lock()
	i := slices.Index(l.calls, x)
	if i < 0 { // the call has ended already: see abandon
		c.mu.Unlock()
		return
	}
	overdue := 0
	for _, a := range x.asks {
		a.inFlight = false
		if a.timedOut() {
			overdue++
		} else {
			c.remove(a)
		}
	}
	l.calls = slices.Delete(l.calls, i, i+1)
	l.inFlight -= len(x.asks)
	if len(reply) > 0 {
		l.answeredAt = now
	}
	calls := c.pack(nil, l, now)
	c.mu.Unlock()
	c.send(calls)

	c.deliver(x, reply, failure, now)
	if overdue > 0 { // the lane counts late asks until their callers have got the outcome
		c.mu.Lock()
		l.overdue -= overdue
		c.mu.Unlock()
	}
}

// deliver gives each caller its decision. It is called without mu.
func (c *Client) deliver(x *call, reply []byte, failure owner.Status, now int64) {
	l := x.lane
	in := readers.Get().(*wire.Reader)
	in.Reset(reply)
	head := in.Begin()
	decided := in.Int()
	in.End(head)
	if len(reply) > 0 && l.to != c.cfg.Members.Self {
		decided = l.to.LocalTime(decided, now)
		l.to.NoteContact(now)
	}
	var d owner.Decision
	for _, a := range x.asks {
		d = owner.Decision{Status: failure}
		if len(reply) > 0 {
			d.Read(in, a.Request.Op)
		}
		a.Decided = max(a.Sent, decided)
		a.Caller.Answered(&d, now)
	}
	readers.Put(in)
}

// abandon ends a call to a dead owner. The outcome is unknown: the backup may have a request whose reply was lost.
// That is rare. Commands on values would fail on an unknown outcome, so they count as not carried out.
func (c *Client) abandon(x *call) {
	if x.lane.class == Programs || x.lane.class == SlowPrograms {
		c.finish(x, nil, owner.Retry)
	} else {
		c.finish(x, nil, owner.Unknown)
	}
}
