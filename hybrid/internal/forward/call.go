// Package forward sends requests to the owners of their keys, and decides when they time out.
//
// A lone request leaves at once. Under load, the requests for one owner wait in a queue, called a lane, and share a
// message. Retransmission and deduplication are left to the network. All instants are on this node's clock.
//
// # Timeouts
//
// A request's timeout starts again at each sign of progress: a reply to the requests ahead of it in the lane, a
// failover to the next owner, or the end of a pause of this node. During a handoff the timeout is at least the
// heartbeat timeout, and the arrival of records counts as progress for a request that would fail without its owner. No
// request waits for longer than 20 timeouts or beyond its deadline. Client.expiry has these rules. Only a [Persistent]
// request waits for an owner that is known to be unresponsive. Under fallback wait, a request fails if this node pauses
// for half a lease: see Client.resume.
//
// A request that can succeed without its owner must not stall its caller in an overload. So replies to other requests
// extend the wait of such a [Short] request only briefly, and it is not sent at all to an owner that is late, which
// means overloaded: see [Client.Skip].
//
// A node with a CPU limit may be throttled, and so be silent for the rest of a period although it is healthy. If the
// answer depends on such a node, the timeout begins only when that node must have run again: see Client.throttledUntil.
//
// # Locking
//
// Client.mu guards all lanes and the state of all requests. It is a leaf lock: messages are sent and handlers are
// called without it.
package forward

import (
	"cmp"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/membership"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

const (
	// maxTimeouts bounds the total wait of a request that keeps seeing progress.
	maxTimeouts = 20
	// maxExtension is how long after its start a Short request still counts replies to others as progress. With the
	// timeouts for the owner and the acting owner, of at most 70 ms each by default, a take returns within 0.3 s.
	maxExtension = 150 * time.Millisecond
	// backupCopyTimeouts is for how many heartbeat timeouts after a handoff a new backup may still be receiving records.
	backupCopyTimeouts = 10
)

// Handler receives the outcome of a Call.
type Handler interface {
	// Answered delivers the outcome of an attempt. If that is owner.Retry or owner.Unknown, it may call Client.Retry.
	Answered(reply *owner.Reply, now clock.Instant)
	// TimedOut reports a timeout while an attempt is in flight. Answered is still called, usually later.
	TimedOut(now clock.Instant)
}

// Patience selects the timeout of a request.
type Patience uint8

const (
	// Normal is Client.Timeout, or twice that if the answer waits for the backup.
	Normal Patience = iota
	// Short is like Normal, but replies to other requests extend the wait by at most maxExtension.
	Short
	// Doubled is twice Client.Timeout, for a request that a timeout would deny.
	Doubled
	// Long is Client.FailoverTimeout.
	Long
	// Persistent is like Long, but the request outlasts an unresponsive owner and goes on to the next one.
	Persistent
)

// outlastsFailover reports whether the timeout is Client.FailoverTimeout.
func (p Patience) outlastsFailover() bool { return p == Long || p == Persistent }

// A Call is one operation on its way to an owner, with all its attempts.
type Call struct {
	Body     *owner.Request
	Handler  Handler
	Class    Class
	To       *membership.Peer // nil: the current owner of the key
	Onward   string           // if not empty, To only passes the request on to the node of this name
	KnownKey bool             // an owner has answered for the key before
	Ordered  bool             // part of a batch: it should not overtake earlier requests
	Patience Patience
	Deadline clock.Instant // 0: Start sets it to the longest wait

	PatientUntil clock.Instant // from Client.PatientUntil; 0: the request waits for no throttled node

	Sent, Decided clock.Instant // of the last attempt

	state       state
	index       int // in Client.waiting
	lane        *lane
	timeout     time.Duration
	startedAt   clock.Instant
	progressAt  clock.Instant
	retries     int
	retryAt     clock.Instant // in state backoff
	recallDelay time.Duration // by how much CPU limits may delay a recall, as the owner has said
}

// state is the state of a Call. Only Client.become changes it:
//
//	idle --Start--> queued --sent--> inFlight --reply--> idle --Retry--> backoff --due--> queued
//
// A persistent request also goes to backoff while it has no owner. A timeout leads from queued, inFlight and backoff
// to expired, which is final.
type state uint8

const (
	idle state = iota // the handler has the request
	queued
	inFlight
	backoff
	expired
)

// waits reports whether a request in this state is in Client.waiting.
func (s state) waits() bool { return s != idle && s != expired }

// become changes the state of a request, and keeps c.waiting in step.
func (c *Client) become(r *Call, s state) {
	switch {
	case s.waits() && !r.state.waits():
		r.index = len(c.waiting)
		c.waiting = append(c.waiting, r)
	case !s.waits() && r.state.waits(): // the last request takes its place
		n := len(c.waiting) - 1
		c.waiting[r.index] = c.waiting[n]
		c.waiting[r.index].index = r.index
		c.waiting[n] = nil
		c.waiting = c.waiting[:n]
	}
	r.state = s
}

// Awaited returns the node of the last attempt.
func (r *Call) Awaited() *membership.Peer { return r.lane.to }

// Expired reports whether the request has timed out. Call it only from Handler.Answered.
func (r *Call) Expired() bool { return r.state == expired }

// Timeout returns Config.Timeout, or more if members are far apart. to may be nil.
func (c *Client) Timeout(to *membership.Peer) time.Duration {
	return c.cfg.Members.ForwardTimeout(to, c.cfg.Timeout)
}

// FailoverTimeout returns the time in which an owner is replaced: its lease expires, and then an election, a new view
// and the handoff take about ten round trips.
func (c *Client) FailoverTimeout() time.Duration {
	return 2*c.cfg.Lease + 10*max(c.cfg.Timeout, c.cfg.Members.Farthest.Load())
}

// startTimer sets the timeout of a new request, and bounds its deadline.
func (c *Client) startTimer(r *Call, now clock.Instant) {
	r.startedAt, r.progressAt = now, now
	r.timeout = c.Timeout(c.target(r))
	if r.Patience.outlastsFailover() {
		r.timeout = c.FailoverTimeout()
	}
	latest := now.Add(maxTimeouts * r.timeout)
	r.Deadline = min(latest, cmp.Or(r.Deadline, latest))
	if r.Patience == Doubled || r.Patience == Normal && r.Class == Confirmed {
		r.timeout *= 2
	}
}

// paused reports whether this node is returning from a pause, which shows as a late Poll.
func (c *Client) paused(now clock.Instant) bool {
	return c.pollAt != 0 && now.Sub(c.pollAt) > c.cfg.Timeout/2
}

// resume ends a pause of this node. The pause says nothing about the owners, whose answers may be waiting in the
// socket, so the timeouts of all requests start again.
//
// Fallback wait needs an exception. Suppose that this node allows a take as its owner, and stalls before the backup has
// the record. Its lease expires, and the backup takes over and admits the same tokens again. When this node resumes, it
// hands off its record, which counts as the confirmation that the take was waiting for: the key would exceed its limit.
// So after a pause that may have cost the lease, such requests time out at once.
func (c *Client) resume(now clock.Instant) {
	c.resumedAt = now
	if !c.mayHaveLostLease(now) {
		return
	}
	for _, r := range c.waiting {
		if r.Body.Policy.NeedsBackup && r.Patience == Normal && r.progressAt <= c.pollAt {
			r.Deadline = now
		}
	}
}

// mayHaveLostLease reports whether this node is returning from a pause in which its lease may have expired.
// A lease that is renewed in time may have only 0.4 of its length left: the leader's confirmation is up to
// lease.RenewalTicks old, and the next renewal comes as much later. A pause counts from a quarter, because the last
// renewal may have been late.
func (c *Client) mayHaveLostLease(now clock.Instant) bool {
	//jatah:mutant long-pause-ends-wait-for-backup
	return c.pollAt != 0 && now.Sub(c.pollAt) >= c.cfg.Lease/4
}

// expiry notes the progress of a request, and returns when it times out if there is no more.
//
// A fixed timeout would mistake a busy owner for a failed one. In a burst, a request waits behind many others, and
// sending it to the fallback would give up exact counting for no good reason. So the timeout starts again with each
// reply to the requests ahead. A handoff also delays the answers of healthy nodes, and extends the wait as the package
// comment describes. The deadline bounds all of this.
func (c *Client) expiry(r *Call, now clock.Instant) clock.Instant {
	m := c.cfg.Members
	r.progressAt = max(r.progressAt, c.resumedAt)
	// Replies count only for the first attempt. An owner that keeps answering owner.Retry would otherwise hold the
	// request until its deadline.
	if r.retries == 0 && r.isBehindLastReply() {
		answeredAt := r.lane.answeredAt
		//jatah:mutant other-answers-extend-take-wait-only-briefly
		if r.Patience == Short {
			answeredAt = min(answeredAt, r.startedAt.Add(maxExtension))
		}
		r.progressAt = max(r.progressAt, answeredAt)
	}
	needsBackup := r.Body.Policy.NeedsBackup
	if m.FallbackStarted() && (needsBackup || r.Patience == Persistent) {
		r.progressAt = max(r.progressAt, m.MovingAt.Load())
	}
	//jatah:mutant take-keeps-its-timeout-when-handoff-ends
	// The request's start counts, or the end of a handoff would at once time out the requests that it has delayed.
	timeout := c.lengthenInHandoff(r.timeout, r.startedAt)
	//jatah:mutant-names take-keeps-its-timeout-when-handoff-ends
	if needsBackup && c.backupsMayBeCopying(now) {
		timeout = max(timeout, m.HeartbeatTimeout())
	}
	expiry := r.progressAt.Add(timeout)
	//jatah:mutant take-outlasts-throttled-owner
	if now >= expiry && r.lane != nil {
		expiry = max(expiry, c.throttledUntil(r).Add(r.timeout))
	}
	return min(expiry, r.Deadline)
}

// throttledUntil returns until when CPU limits explain that a request has no result, or 0 if there are none.
func (c *Client) throttledUntil(r *Call) clock.Instant {
	m, l := c.cfg.Members, r.lane
	//jatah:mutant take-outlasts-throttled-holder
	delay := max(l.destination.throttling(m.CPUPeriod(l.to)), r.recallDelay)
	//jatah:mutant take-outlasts-throttled-backup
	if r.Class == Confirmed {
		delay += m.CPUPeriod(m.Routes().Backup(r.Body.Partition))
	}
	if delay == 0 {
		return 0
	}
	return min(max(r.Sent, l.answeredAt).Add(delay), r.PatientUntil)
}

// PatientUntil returns until when a call waits for throttled nodes, given its start and its deadline, which may be 0.
// A timeout follows, in which the owner can still decide without them. It ends by half of the caller's time.
func (c *Client) PatientUntil(p Patience, began, deadline, now clock.Instant) clock.Instant {
	until := began.Add(maxExtension)
	//jatah:mutant throttling-extends-take-wait-only-briefly
	if p != Short { // it would fail without its owner, and the backup may have to answer twice
		until = until.Add(maxExtension)
	}
	//jatah:mutant throttling-leaves-half-of-deadline
	if deadline != 0 {
		until = min(until, now.Add(deadline.Sub(now)/2-c.cfg.Timeout))
	}
	return until
}

// noteFailover restarts the timeout of a request that goes from a failed owner to its successor. With only the rest of
// its timeout, it could give up on that healthy node after a millisecond, and ask the new backup to act as the owner.
// Both would then admit the same tokens. The restart counts as no later than maxExtension after the start, so that a
// take still returns within 0.3 s.
func (c *Client) noteFailover(r *Call, to *membership.Peer, now clock.Instant) {
	if r.lane == nil || r.lane.to == to {
		return
	}
	if former := r.lane.to; former.Dead.Load() || !c.cfg.Members.Available(former, now) {
		r.progressAt = max(r.progressAt, min(now, r.startedAt.Add(maxExtension)))
	}
}

// lengthenInHandoff returns a timeout, or a longer one if a graceful change of members may have delayed healthy nodes
// at or after the time since.
func (c *Client) lengthenInHandoff(timeout time.Duration, since clock.Instant) time.Duration {
	if m := c.cfg.Members; m.Rebalancing(since) {
		return max(timeout, m.HeartbeatTimeout())
	}
	return timeout
}

// isBehindLastReply reports whether the lane's last reply was to a message that left no later than r.
func (r *Call) isBehindLastReply() bool {
	return r.state == queued || r.state == inFlight && r.lane.answeredSent <= r.Sent
}

// backupsMayBeCopying reports whether a recent handoff may still delay the confirmations of backups. A new owner
// begins to copy a partition only when it has received all of it.
func (c *Client) backupsMayBeCopying(now clock.Instant) bool {
	m := c.cfg.Members
	began := max(m.Routes().Since, m.MovingAt.Load())
	//jatah:mutant take-waits-for-new-backup
	return m.FallbackStarted() && now < began.Add(backupCopyTimeouts*m.HeartbeatTimeout())
}
