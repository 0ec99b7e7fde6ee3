// Package ask brings requests to the owners of their keys, and says when an answer has taken too long.
//
// A lone request leaves at once. Under load, the requests for one owner gather and share a packet (lane.go).
// Numbers, repeats and "once only" are left to the network. All times are nanoseconds of this node's clock.
package ask

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/members"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

const (
	// busyTimeouts is how many timeouts a request waits at most for an owner that works through a backlog.
	busyTimeouts = 20
	// pollEvery is the longest pause between two attempts, and between two looks at the deadlines.
	pollEvery = int64(5 * time.Millisecond)
)

// Caller hears what becomes of an Ask. No lock is held during its methods.
type Caller interface {
	// Answered brings the outcome of an attempt. If that is owner.Retry or owner.Unknown, the caller may call Again.
	Answered(d *owner.Decision, now int64)
	// TimedOut says that the time is over while an attempt is under way. Answered is called too, usually later.
	TimedOut(now int64)
}

// Ask is one request on its way.
type Ask struct {
	Request *owner.Request
	Caller  Caller
	Class   Class
	To      *members.Peer // nil: the owner of the key
	Heard   bool          // an owner has answered for the key before
	Ordered bool          // of a batch: it should not overtake the asks before it
	Patient bool          // a busy owner is worth waiting for, even while its answers pause
	Lasting bool          // once sent, it waits for busyTimeouts, unless the owner changes or falls silent
	Until   int64         // if set, the ask waits until then, also while its key has no owner that answers

	Began         int64
	Sent, Decided int64 // of the last attempt

	deadline  int64
	retryAt   int64 // 0: the ask is in its lane
	tries     int
	index     int // in Client.waiting; -1: it has timed out
	lane      *lane
	flying    bool
	crowded   bool // it has found its owner busy
	prolonged bool
}

// Config is what a Client needs.
type Config struct {
	Members       *members.Members
	Timeout, Tick int64
	Now           func() int64
	MaxMessage    func() int                                                                   // bytes of a packet
	Send          func(to *members.Peer, msg []byte, done func(reply []byte, err error)) error // see Read
	Wake          func()                                                                       // asks for Poll
}

// Client has the asks of one node. It is safe for concurrent use.
type Client struct {
	Repeated atomic.Uint64
	cfg      Config

	mu      sync.Mutex
	waiting []*Ask
	lanes   []*lane
	byPeer  map[laneID]*lane
	pollAt  int64 // 0: no Poll is due
	closed  bool
}

// New returns a client without asks.
func New(cfg Config) *Client { return &Client{cfg: cfg, byPeer: map[laneID]*lane{}} }

// Waiting returns the number of asks whose time is not over.
func (c *Client) Waiting() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.waiting)
}

// Start sends an ask. It returns false, and calls nothing, if no owner is available.
func (c *Client) Start(a *Ask, now int64) bool {
	a.Began, a.deadline = now, cmp.Or(a.Until, now+c.cfg.Timeout)
	if a.Class == Confirmed {
		a.deadline += c.cfg.Timeout // for the way to the backup
	}
	c.mu.Lock()
	if !c.enqueue(a, now) {
		c.mu.Unlock()
		return false
	}
	c.add(a)
	var few [2]*call
	calls := few[:0]
	if a.retryAt == 0 {
		calls = c.pack(calls, a.lane, now)
	}
	c.pollBy(now + min(pollEvery, c.cfg.Timeout))
	c.mu.Unlock()
	c.send(calls)
	return true
}

// Again repeats an ask after 1, 2, 4 and then every 5 ms. It returns false if the ask's time is over.
func (c *Client) Again(a *Ask, now int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a.index < 0 || c.closed {
		return false
	}
	c.Repeated.Add(1)
	a.retryAt = now + min(pollEvery, int64(time.Millisecond)<<min(a.tries, 3))
	a.tries++
	c.add(a)
	c.pollBy(a.retryAt)
	return true
}

func (c *Client) pollBy(at int64) {
	if c.pollAt == 0 || at < c.pollAt {
		c.pollAt = at
		c.cfg.Wake()
	}
}

func (c *Client) add(a *Ask) { a.index, c.waiting = len(c.waiting), append(c.waiting, a) }

func (c *Client) remove(a *Ask) {
	n := len(c.waiting) - 1
	last := c.waiting[n]
	c.waiting[a.index], last.index = last, a.index
	c.waiting[n], c.waiting = nil, c.waiting[:n]
}

// enqueue puts an ask into the lane of its present owner, if that one is available.
// It returns false if the ask must end.
func (c *Client) enqueue(a *Ask, now int64) bool {
	to := cmp.Or(a.To, c.cfg.Members.Routes().Owners[a.Request.Partition])
	id := laneID{to, a.Class, a.Ordered, a.Heard && !a.Ordered}
	if c.closed || a.To == nil && !c.cfg.Members.Available(id.to, now) {
		a.retryAt = now + pollEvery
		return a.Until != 0 && !c.closed
	}
	l := c.byPeer[id]
	if l == nil {
		l = &lane{laneID: id}
		c.byPeer[id], c.lanes = l, append(c.lanes, l)
	}
	a.lane, a.retryAt, a.crowded = l, 0, l.busy(a)
	l.queue = append(l.queue, a)
	return true
}

// Poll repeats asks, and ends those that have waited too long. It returns when it wants to be called again, or 0.
func (c *Client) Poll(now int64) (next int64) {
	var unsent, flying []*Ask
	var calls, dead []*call
	c.mu.Lock()
	stoodStill := c.pollAt != 0 && now-c.pollAt > c.cfg.Timeout/2
	next = now + min(pollEvery, c.cfg.Timeout)
	for i := 0; i < len(c.waiting); {
		a := c.waiting[i]
		if stoodStill && !a.prolonged { // the owner is not to blame: its answer may be in the socket
			a.deadline, a.prolonged = max(a.deadline, now+c.cfg.Timeout), true
		}
		if c.goesOn(a, now) {
			next = min(next, a.deadline, cmp.Or(a.retryAt, next))
			i++
			continue
		}
		c.remove(a)
		if a.flying {
			a.lane.overdue++
			flying = append(flying, a)
		} else {
			unsent = append(unsent, a)
		}
		a.index = -1
	}
	c.lanes = slices.DeleteFunc(c.lanes, func(l *lane) bool {
		calls = c.pack(calls, l, now)
		if l.to.Dead.Load() {
			dead = append(dead, l.calls...)
		}
		idle := len(l.calls) == 0 && len(l.queue) == 0 && now > l.sentAt+int64(time.Minute)
		if idle {
			delete(c.byPeer, l.laneID)
		}
		return idle
	})
	// Each Poll looks at all asks, so there are fewer polls when there are many asks.
	next = max(next, now+min(pollEvery, int64(len(c.waiting))*int64(time.Microsecond)))
	if len(c.waiting) == 0 {
		next = 0
	}
	c.pollAt = next
	c.mu.Unlock()
	c.send(calls)
	for _, a := range flying {
		a.Caller.TimedOut(now)
	}
	for _, x := range dead {
		c.abandon(x)
	}
	for _, a := range unsent {
		a.Caller.Answered(&owner.Decision{Status: owner.Retry}, now)
	}
	return next
}

// goesOn repeats an ask if that is due, and says whether it may go on waiting.
func (c *Client) goesOn(a *Ask, now int64) bool {
	if now >= a.deadline && a.Until == 0 && c.worthWaiting(a, now) {
		a.deadline = now + pollEvery
	}
	switch {
	case c.closed || now >= a.deadline:
		return false
	case a.retryAt == 0 && a.Until != 0 && c.mayHearOf(a):
		return true
	case a.retryAt == 0:
		return a.To != nil || c.cfg.Members.Available(a.lane.to, now)
	}
	return now < a.retryAt || c.enqueue(a, now)
}

// mayHearOf says that the outcome of an ask may still become known, although its owner is silent. See abandon.
func (c *Client) mayHearOf(a *Ask) bool {
	return a.lane.to == c.cfg.Members.Routes().Owners[a.Request.Partition] || a.lane.to.Dead.Load()
}

// worthWaiting says that an ask stays beyond its timeout.
func (c *Client) worthWaiting(a *Ask, now int64) bool {
	if now >= a.Began+busyTimeouts*c.cfg.Timeout {
		return false
	}
	if a.Lasting && a.flying && a.lane.to == c.cfg.Members.Routes().Owners[a.Request.Partition] {
		return true
	}
	// A hand-off takes longer than an answer, and a careful limit has no fallback that lets in.
	if m := c.cfg.Members; a.Request.Policy.NeedsBackup && m.Started() {
		if now < min(m.Routes().Since, a.Began)+m.Patience() || now < m.MovingAt.Load()+m.Patience()/3 {
			return true
		}
	}
	a.crowded = a.crowded || a.lane.busy(a)
	return a.crowded && a.tries == 0 && (a.Patient || now < a.lane.answeredAt+c.cfg.Timeout)
}

// Overdue says that a node may still answer asks whose time is over.
func (c *Client) Overdue(p *members.Peer) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.lanes, func(l *lane) bool { return l.to == p && l.overdue > 0 })
}

// Close times out all asks, and takes no new ones.
func (c *Client) Close(now int64) {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.Poll(now)
}
