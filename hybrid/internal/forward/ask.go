// Package forward brings requests to the owners of their keys, and says when an answer has taken too long.
//
// A lone request leaves at once. Under load, the requests for one owner gather and share a packet (lane.go).
// Numbers, repeats and "once only" are left to the network. All times are nanoseconds of this node's clock.
//
// An ask is one request, with all its attempts. A lane is the queue of one class of asks for one owner.
// A call is one message with the asks in it.
package forward

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/membership"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

const (
	// busyTimeouts is how many timeouts a request waits at most for an owner that works through a backlog.
	busyTimeouts = 20
	// handOffWaits is how many times its own wait an ask with Until waits at most while records move.
	handOffWaits = 20
	// copyPatiences is for how many times Members.Patience a new backup may be busy with the copy of all records.
	copyPatiences = 10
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
	To      *membership.Peer // nil: the owner of the key
	Heard   bool             // an owner has answered for the key before
	Ordered bool             // of a batch: it should not overtake the asks before it
	Patient bool             // a busy owner is worth waiting for, even while its answers pause
	Pooled  bool             // a stand-in may decide it after the timeout; see answerIsNear
	Lasting bool             // once sent, it waits for busyTimeouts, unless the owner changes or falls silent
	Until   int64            // if set, the ask waits until then, also without an owner that answers; see afterHandOffs
	Latest  int64            // if set, the ask times out then at the latest, whatever else would prolong it

	Began         int64 // when Start was called
	Sent, Decided int64 // of the last attempt

	deadline  int64
	retryAt   int64 // 0: the ask is in its lane
	tries     int
	index     int // in Client.waiting; -1: it has timed out
	lane      *lane
	inFlight  bool // an attempt waits for its reply
	inBacklog bool // it has found its owner busy
	lastTry   bool // its time is over, and it only waits for the answer to the present attempt
	prolonged bool // it has got more time once, because this node stood still
}

// Awaited returns the node that has the attempt for which Caller.TimedOut was called.
func (a *Ask) Awaited() *membership.Peer { return a.lane.to }

// Config is what a Client needs.
type Config struct {
	Members       *membership.Members
	Timeout, Tick int64
	Now           func() int64
	MaxMessage    func() int                                                                      // bytes of a packet
	Send          func(to *membership.Peer, msg []byte, done func(reply []byte, err error)) error // see Read
	Wake          func()                                                                          // asks for Poll
}

// Client has the asks of one node. It is safe for concurrent use.
type Client struct {
	Repeated atomic.Uint64 // attempts after the first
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

// Wait returns how long an ask waits for a node: Config.Timeout, or longer if members are far apart. to may be nil.
func (c *Client) Wait(to *membership.Peer) int64 {
	return c.cfg.Members.ForwardTimeout(to, c.cfg.Timeout)
}

// Start sends an ask. It returns false, and calls nothing, if no owner is available.
func (c *Client) Start(a *Ask, now int64) bool {
	a.Began = now
	wait := c.Wait(cmp.Or(a.To, c.owner(a)))
	a.deadline = cmp.Or(a.Until, now+wait)
	if a.Class == Confirmed {
		a.deadline += wait // for the way to the backup
	}
	if a.Class == StandIn {
		a.deadline -= wait / 5 // so the waits for owner and stand-in stay within two timeouts: see answerIsNear
	}
	c.mu.Lock()
	if waits := c.enqueue(a, now); !waits {
		c.mu.Unlock()
		return false
	}
	c.add(a)
	var few [2]*call
	calls := few[:0]
	if a.retryAt == 0 {
		calls = c.pack(calls, a.lane, now)
	}
	c.pollBy(min(now+min(pollEvery, c.cfg.Timeout), a.endsAt()))
	c.mu.Unlock()
	c.send(calls)
	return true
}

// Again repeats an ask after 1, 2, 4 and then every 5 ms. It returns false if the ask's time is over.
func (c *Client) Again(a *Ask, now int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a.timedOut() || a.lastTry || c.closed {
		return false
	}
	c.Repeated.Add(1)
	a.retryAt = now + min(pollEvery, int64(time.Millisecond)<<min(a.tries, 3))
	a.tries++
	c.add(a)
	c.pollBy(a.retryAt)
	return true
}

// pollBy asks for a Poll at that time or earlier.
func (c *Client) pollBy(at int64) {
	if c.pollAt == 0 || at < c.pollAt {
		c.pollAt = at
		c.cfg.Wake()
	}
}

func (c *Client) add(a *Ask) {
	a.index = len(c.waiting)
	c.waiting = append(c.waiting, a)
}

// remove takes an ask out of c.waiting. The last ask takes its place.
func (c *Client) remove(a *Ask) {
	n := len(c.waiting) - 1
	last := c.waiting[n]
	last.index = a.index
	c.waiting[a.index] = last
	c.waiting[n] = nil
	c.waiting = c.waiting[:n]
}

func (a *Ask) timedOut() bool { return a.index < 0 }

// endsAt returns when the ask times out, unless its deadline is prolonged.
func (a *Ask) endsAt() int64 { return min(a.deadline, cmp.Or(a.Latest, a.deadline)) }

// owner returns the present owner of an ask's key, or nil.
func (c *Client) owner(a *Ask) *membership.Peer {
	return c.cfg.Members.Routes().Owners[a.Request.Partition]
}

// mayWaitFor says that an ask may wait for a node. An ask that names its node has no other choice.
func (c *Client) mayWaitFor(a *Ask, to *membership.Peer, now int64) bool {
	return a.To != nil || c.cfg.Members.Available(to, now)
}

// enqueue puts an ask into the lane of its present owner. If no owner is available, only an ask with Until goes on
// waiting, for another attempt. The result is false if the ask must end.
func (c *Client) enqueue(a *Ask, now int64) bool {
	to := cmp.Or(a.To, c.owner(a))
	id := laneID{to: to, class: a.Class, ordered: a.Ordered, heard: a.Heard && !a.Ordered,
		voidable: a.Request.DroppedByMerge()}
	if c.closed || !c.mayWaitFor(a, to, now) {
		a.retryAt = now + pollEvery
		return a.Until != 0 && !c.closed
	}
	l := c.byPeer[id]
	if l == nil {
		l = &lane{laneID: id}
		c.byPeer[id] = l
		c.lanes = append(c.lanes, l)
	}
	a.lane = l
	a.retryAt = 0
	a.inBacklog = l.busy(a)
	l.queue = append(l.queue, a)
	return true
}

// Poll repeats asks, and ends those that have waited too long. It returns when it wants to be called again, or 0.
func (c *Client) Poll(now int64) (next int64) {
	var unsent, inFlight []*Ask

	c.mu.Lock()
	stoodStill := c.pollAt != 0 && now-c.pollAt > c.cfg.Timeout/2
	next = now + min(pollEvery, c.cfg.Timeout)
	for i := 0; i < len(c.waiting); {
		a := c.waiting[i]
		if stoodStill && !a.prolonged { // the owner is not to blame: its answer may be in the socket
			a.deadline = max(a.deadline, now+c.cfg.Timeout)
			a.prolonged = true
		}
		if waits := c.keepsWaiting(a, now); waits {
			next = min(next, a.endsAt(), cmp.Or(a.retryAt, next))
			i++
			continue
		}
		c.remove(a) // another ask takes the place i
		if a.inFlight {
			a.lane.overdue++
			inFlight = append(inFlight, a)
		} else {
			unsent = append(unsent, a)
		}
		a.index = -1
	}
	calls, dead := c.pollLanes(now)
	// Each Poll looks at all asks, so there are fewer polls when there are many asks.
	leastPause := min(pollEvery, int64(len(c.waiting))*int64(time.Microsecond))
	next = max(next, now+leastPause)
	if len(c.waiting) == 0 {
		next = 0
	}
	c.pollAt = next
	c.mu.Unlock()
	c.send(calls)
	for _, a := range inFlight {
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

// pollLanes returns the calls that may leave now, and those that wait for a dead owner. It drops idle lanes.
func (c *Client) pollLanes(now int64) (calls, dead []*call) {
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
	return calls, dead
}

// keepsWaiting repeats an ask if that is due, and says whether it may go on waiting.
func (c *Client) keepsWaiting(a *Ask, now int64) bool {
	if now >= a.deadline && a.Until == 0 && c.worthWaiting(a, now) {
		a.deadline = now + pollEvery
	}
	if now >= a.deadline && a.Until != 0 {
		a.deadline = c.afterHandOffs(a)
	}
	inLane := a.retryAt == 0
	switch {
	case c.closed || now >= a.endsAt():
		return false
	case inLane && a.Until != 0 && c.mayHearOf(a):
		return true
	case inLane:
		return c.mayWaitFor(a, a.lane.to, now)
	case now < a.retryAt:
		return true
	}
	return c.enqueue(a, now)
}

// afterHandOffs returns the deadline of an ask with Until. Its wait begins again as long as records move.
func (c *Client) afterHandOffs(a *Ask) int64 {
	wait := a.Until - a.Began
	return min(c.cfg.Members.MovingAt.Load()+wait, a.Began+handOffWaits*wait)
}

// mayHearOf says that the outcome of an ask may still become known, although its owner is silent. See abandon.
func (c *Client) mayHearOf(a *Ask) bool {
	return a.lane.to == c.owner(a) || a.lane.to.Dead.Load()
}

// worthWaiting says that an ask stays beyond its timeout.
func (c *Client) worthWaiting(a *Ask, now int64) bool {
	wait := c.Wait(a.lane.to)
	distance := wait - c.cfg.Timeout // it counts once, because it does not make a backlog longer
	if a.Class == StandIn || now >= a.Began+busyTimeouts*c.cfg.Timeout+distance {
		return false
	}
	if a.Lasting && a.inFlight && a.lane.to == c.owner(a) {
		return true
	}
	if c.waitsForBusyMembers(a, now) {
		return true
	}
	if a.Pooled && c.answerIsNear(a, wait, now) {
		a.lastTry = true
		return true
	}
	// A hand-off takes longer than an answer, and a limit that needs the backup has no fallback that lets in.
	if a.Request.Policy.NeedsBackup && c.handOffLikely(a, now) {
		return true
	}
	if a.Request.Policy.NeedsBackup && c.backupMayBeBusy(a, now) {
		return true
	}
	a.inBacklog = a.inBacklog || a.lane.busy(a)
	if !a.inBacklog || a.tries > 0 {
		return false
	}
	ownerMakesProgress := now < a.lane.answeredAt+wait
	return a.Patient || ownerMakesProgress
}

// waitsForBusyMembers says that an ask stays because members move many keys.
// The fallback would make a deployment inexact.
func (c *Client) waitsForBusyMembers(a *Ask, now int64) bool {
	m := c.cfg.Members
	return m.Busy(now) && now < a.Began+m.HeartbeatTimeout()
}

// answerIsNear says that an attempt is under way to an owner that has just been heard. It gets a fifth of a wait more.
// The owner may have counted the request already, and a stand-in would then count it a second time.
func (c *Client) answerIsNear(a *Ask, wait, now int64) bool {
	justHeard := now < c.cfg.Members.LastContact(a.lane.to.Name)+wait/2
	return a.inFlight && justHeard && now < a.Began+wait+wait/5
}

// handOffLikely says that the key of an ask may be on its way to a new owner.
func (c *Client) handOffLikely(a *Ask, now int64) bool {
	m := c.cfg.Members
	if !m.Started() {
		return false
	}
	newTable := now < min(m.Routes().Since, a.Began)+m.HeartbeatTimeout()
	recordsMove := now < m.MovingAt.Load()+m.HeartbeatTimeout()/3
	return newTable || recordsMove
}

// backupMayBeBusy says that a new backup may still be getting all records, and confirms late.
// A single attempt gets less time than a lease. An older answer may come from an owner that was replaced meanwhile.
func (c *Client) backupMayBeBusy(a *Ask, now int64) bool {
	m := c.cfg.Members
	copiesBegan := max(m.Routes().Since, m.MovingAt.Load()) // a new owner copies a partition when it has got all of it
	mayCopy := now < copiesBegan+copyPatiences*m.HeartbeatTimeout()
	return m.Started() && mayCopy && now < a.Sent+m.HeartbeatTimeout()
}

// Overdue says that a node may still answer asks whose time is over.
func (c *Client) Overdue(p *membership.Peer) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.lanes, func(l *lane) bool { return l.to == p && l.overdue > 0 })
}

// Unanswered returns the tokens of a request's key that are on their way to a node, or whose answer is.
func (c *Client) Unanswered(r *owner.Request, to *membership.Peer) (u owner.Unanswered) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.lanes {
		if l.to != to {
			continue
		}
		for _, x := range l.calls {
			for _, a := range x.asks {
				if a.charges(r) {
					u.Tokens += min(a.Request.N, r.Policy.Rule.Limit()-u.Tokens)
					u.Since = min(cmp.Or(u.Since, a.Sent), a.Sent)
				}
			}
		}
	}
	return u
}

// charges says that the ask uses tokens of the key of r.
func (a *Ask) charges(r *owner.Request) bool {
	own := a.Request
	sameKey := own.Hash == r.Hash && own.Key == r.Key && own.Policy.Limit == r.Policy.Limit
	usesTokens := own.Op == owner.Take || own.Op == owner.Charge
	return sameKey && usesTokens && own.N > 0 && !own.Acting
}

// Close times out all asks, and takes no new ones.
func (c *Client) Close(now int64) {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.Poll(now)
}
