package grant

import (
	"cmp"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

const (
	// A grant is returned after idleAfter without a take, or after idleAtFirst if the entry was never spent from.
	idleAtFirst = 2 * time.Second
	idleAfter   = 8 * time.Second
	// Entry.word packs the tokens left (high bits) and the number of takes, so that one CAS both decides and counts.
	takeBits = 26
	maxTakes = 1<<takeBits - 1
)

// Entry is the local state of one hot key. It is safe for concurrent use.
//
// The invariant is granted = Left() + used() + returned. To stay lock-free, a spend changes only word, and used is
// derived from the rest.
type Entry struct {
	Key        string
	short      [24]byte                     // holds a short Key, which saves Find a cache miss
	word       atomic.Uint64                // see takeBits
	policy     atomic.Pointer[owner.Policy] // the grant and the denial are valid for this policy only
	free       atomic.Int64                 // tokens at the owner, as of its last answer
	reset      clock.AtomicDuration         // time until the key is full, assuming that the whole grant is spent
	step       atomic.Uint64                // a float64: the time that one token needs to refill; 0 in windows
	answeredAt clock.AtomicInstant          // of the owner's last answer
	until      clock.AtomicInstant          // the grant expires then, even if this process misses its ticks
	denial     atomic.Pointer[denial]

	table   *Table
	cfg     *Config
	id      uint64
	dropped bool        // set by the tick under mu, so the tick itself may read it without
	closed  atomic.Bool // its table was closed, and no longer indexes it

	mu                sync.Mutex
	granted, returned int64                          // running totals
	answered          struct{ used, returned int64 } // the totals that the owner has confirmed
	denied            atomic.Int64                   // not guarded by mu; placed here to stay off denial's cache line
	blocked           atomic.Int64                   // like denied, for denials by a block
	counted           int64                          // used tokens that are in the statistics
	renewedAt         clock.Instant                  // when the last request that renewed the grant was sent
	windowEnd         clock.Instant                  // see owner.GrantDelta
	usedAt            clock.Instant
	deniedAt          clock.Instant // when the last denial arrived
	deniedFor         time.Duration // for how long that denial was cached
	pause             time.Duration // see adaptPause
	ignored           int64         // the repeated denials minus the allowed takes
	recall            owner.Recall  // the last one: see DuplicateRecall
	recalledAt        clock.Instant
	invalidatedAt     clock.Instant // see Invalidate
	shortenedAt       clock.Instant // see Shorten
	cost              int64         // of the last forwarded request
	demand, peak      int64         // tokens requested in this tick, and a decaying maximum of that
	sending           bool          // a delta is in flight
}

// Balance describes a key after a local decision.
type Balance struct {
	Remaining  int64
	ResetAfter time.Duration
	AsOf       clock.Instant
	Assumed    bool // the node knows no balance, and counts from a full key
}

// Policy returns the policy of the key's last request, or nil.
func (e *Entry) Policy() *owner.Policy { return e.policy.Load() }

// Left returns the granted tokens that can still be spent.
func (e *Entry) Left() int64 { return int64(e.word.Load() >> takeBits) }

// Answered reports whether an owner has ever answered for the key. e may be nil.
func (e *Entry) Answered() bool { return e != nil && e.answeredAt.Load() != 0 }

// Spend takes n tokens from the grant and counts the decision.
func (e *Entry) Spend(n int64, now clock.Instant) (left int64, ok bool) { return e.spend(n, now, 1) }

// spend takes n tokens, and adds takes to the count. It is on the hot path, and just small enough to be inlined.
func (e *Entry) spend(n int64, now clock.Instant, takes uint64) (left int64, ok bool) {
	if now >= e.until.Load() {
		return 0, false
	}
	for {
		w := e.word.Load()
		// Too few tokens are left, n is not positive, or the count of takes would overflow into the tokens.
		if uint64(n-1) >= w>>takeBits || w&maxTakes == maxTakes {
			return 0, false
		}
		if e.word.CompareAndSwap(w, w-(uint64(n)<<takeBits)+takes) {
			return int64(w>>takeBits) - n, true
		}
	}
}

// SpendUncounted is Spend for a caller that counts the decision itself.
func (e *Entry) SpendUncounted(n int64, now clock.Instant) (left int64, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	left, ok = e.spend(n, now, 0)
	if ok {
		e.counted += n
		e.demand += n
	}
	return left, ok
}

// Balance estimates the key's balance, given the tokens left in the grant.
func (e *Entry) Balance(left int64) Balance {
	reset := e.reset.Load() - time.Duration(float64(left)*math.Float64frombits(e.step.Load()))
	return Balance{Remaining: e.free.Load() + left, ResetAfter: max(0, reset), AsOf: e.answeredAt.Load()}
}

// drain marks the rest of the grant as returned.
func (e *Entry) drain() {
	old := e.word.And(maxTakes) // clears the tokens and keeps the count of takes
	e.returned += int64(old >> takeBits)
}

func (e *Entry) used() int64 { return e.granted - e.returned - e.Left() }

// Unconfirmed returns the tokens that were spent since the owner's last answer.
func (e *Entry) Unconfirmed() int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.used() - e.answered.used
}

// Missed records a request for n tokens that is about to be forwarded. If the grant is too small for it, has expired
// or has another policy, the remaining tokens are returned with the request.
func (e *Entry) Missed(policy *owner.Policy, n int64, now clock.Instant) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.policy.Load() != policy {
		e.drain()
		e.denial.Store(nil)
		e.deniedAt = 0  // the pause starts over
		e.step.Store(0) // until the next answer under the new policy
		e.policy.Store(policy)
	} else if e.Left() < n || now >= e.until.Load() {
		e.drain()
	}
	e.cost = min(n, owner.MaxGrant)
	e.usedAt = now
	e.demand += e.cost
}

// Delta returns the delta for the owner. With wantsMore, it also requests enough tokens for three ticks.
func (e *Entry) Delta(wantsMore bool, now clock.Instant) owner.GrantDelta {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.flushStats()
	c := owner.GrantDelta{Granted: e.granted, Used: e.used(), Returned: e.returned, Counted: e.answered.used,
		WindowEnd: e.windowEnd}
	if wantsMore && !e.idle(now) && !e.dropped {
		c.Want = 3 * (max(e.demand, e.peak) + e.cost)
	}
	if c.Want > 0 || !e.settled() {
		c.ID = e.id
	}
	return c
}

// DeltaDone ends the sending of a delta that Cache.Tick has started, whether or not the owner has answered.
func (e *Entry) DeltaDone() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.sending = false
}

// Apply records the owner's answer to a request that was forwarded under policy at the time sent.
func (e *Entry) Apply(policy *owner.Policy, r *owner.Request, reply *owner.Reply, sent, now clock.Instant) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r.Grant.ID == e.id {
		e.answered.used = max(e.answered.used, r.Grant.Used)
		e.answered.returned = max(e.answered.returned, r.Grant.Returned)
		if now >= e.until.Load() {
			e.drain() // a renewal must not revive expired tokens
		}
		e.renewedAt = max(e.renewedAt, sent)
		// A delta names one window. If this request crossed the end of a window, and tokens were spent after it left,
		// the grant stays expired until they are reported too. Otherwise they would count in the new window.
		end, left := window(policy, reply, sent)
		oneWindow := end == e.windowEnd || e.used() == e.answered.used
		//jatah:mutant grant-ends-with-its-window
		if until := sent.Add(min(e.cfg.TTL, left)); oneWindow && until > e.until.Load() {
			e.windowEnd = end
			e.until.Store(until)
		}
	}
	more := max(0, reply.Granted-e.granted)
	// A late answer may come from a previous owner. Newer answers have renewed only the tokens known to their sender.
	stale := e.policy.Load() != policy || e.endsBeforeNextTick(sent, now)
	staleGrant := stale && more > 0
	tooMuch := e.Left()+more > owner.MaxGrant // for the bits of e.word
	if reply.Recall || staleGrant || tooMuch || e.expired(now) {
		e.giveUp(reply.Granted)
		more = 0
	}
	if e.policy.Load() != policy {
		return
	}
	step := refillStep(r.Policy)
	e.step.Store(math.Float64bits(step))
	e.free.Store(max(0, reply.Free))
	e.reset.Store(min(reply.ResetAfter, maxWait) + time.Duration(float64(e.Left()+more)*step))
	e.answeredAt.Store(now)
	e.granted += more
	e.word.Add(uint64(more) << takeBits)
}

// window returns the end of the window in which the owner decided, on the owner's clock, and the time that was left of
// it. The owner decided after the request was sent, so the window lasts at least until sent+left on this node's clock,
// however far the clocks are apart. For a meter without windows, end is 0.
func window(policy *owner.Policy, reply *owner.Reply, sent clock.Instant) (end clock.Instant, left time.Duration) {
	at := cmp.Or(reply.Clock, sent)
	if end = policy.Meter.WindowEnd(at); end == math.MaxInt64 {
		return 0, maxWait
	}
	return end, min(end.Sub(at), maxWait)
}

// refillStep returns the nanoseconds in which one token refills, or 0 if the tokens do not refill evenly.
func refillStep(policy *owner.Policy) float64 {
	if meter := policy.Meter; meter.Linear() && meter.PerSecond() > 0 {
		return float64(time.Second) / meter.PerSecond()
	}
	return 0
}

// expired reports whether the grant must be returned now: its window has ended, or a write-off is near.
func (e *Entry) expired(now clock.Instant) bool {
	return e.dropped || now >= e.until.Load() || e.endsBeforeNextTick(e.renewedAt, now)
}

// endsBeforeNextTick reports whether a grant that was requested at the time sent expires within a tick.
func (e *Entry) endsBeforeNextTick(sent, now clock.Instant) bool {
	return now.Add(e.cfg.Tick) > sent.Add(e.cfg.TTL)
}

// giveUp is like drain, but also returns tokens that were granted and have not arrived yet.
func (e *Entry) giveUp(granted int64) {
	more := max(0, granted-e.granted)
	e.granted += more
	e.returned += more
	e.drain()
}

// DuplicateRecall records a recall, and reports whether the delta for an identical one may still be in flight. An
// owner sends a recall for every waiting request, so thousands can arrive within a round trip to a distant owner.
func (e *Entry) DuplicateRecall(r owner.Recall, now clock.Instant) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r == e.recall && now < e.recalledAt.Add(e.cfg.Farthest.Load()) {
		return true
	}
	e.recall = r
	e.recalledAt = now
	return false
}

// Return gives up the grant, and reports whether the owner has yet to be told. The zero Recall means that this node
// returns the grant voluntarily.
func (e *Entry) Return(r owner.Recall) (mustSend bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r.ID != 0 && r.ID != e.id {
		return false
	}
	e.giveUp(r.Granted)
	if r.ID != 0 {
		// No real total is -1, so this forces a delta. After a crash, the owner may know less than its predecessor did.
		e.answered.returned = -1
	}
	return !e.settled()
}

// idle reports whether the key has been unused for long enough to return its grant.
func (e *Entry) idle(now clock.Instant) bool {
	if e.counted == 0 {
		return now >= e.usedAt.Add(idleAtFirst)
	}
	return now >= e.usedAt.Add(idleAfter)
}

// settled reports whether the owner has confirmed every granted token as used or returned.
func (e *Entry) settled() bool { return e.answered.used+e.answered.returned == e.granted }

// FlushStats brings the statistics up to date.
func (e *Entry) FlushStats() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.flushStats()
}

// flushStats adds the takes and denials since its last call to the statistics and the demand. e.mu must be held.
func (e *Entry) flushStats() {
	if e.blocked.Load() != 0 {
		e.demand++ // the key is in use, but needs no tokens
		e.table.Count(e.Policy(), e.Key, 0, 0, 0, e.blocked.Swap(0))
	}
	if e.word.Load()&maxTakes == 0 && e.denied.Load() == 0 {
		return
	}
	w := e.word.And(^uint64(maxTakes)) // clears the count of takes and keeps the tokens
	denied := e.denied.Swap(0)
	left, takes := int64(w>>takeBits), int64(w&maxTakes)
	used := e.granted - e.returned - left
	tokens := used - e.counted
	e.counted += tokens
	e.ignored += denied - takes
	e.demand += tokens + min(denied*e.cost, owner.MaxGrant)
	e.table.Count(e.Policy(), e.Key, takes, tokens, denied, 0)
}

// holdsOnlyDenial reports whether the entry has a denial, and no grant to spend or to report.
func (e *Entry) holdsOnlyDenial() bool {
	if e.denial.Load() == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.settled() && !e.sending
}

// evictDenial marks an entry that holds only a denial as dropped. If the denial has ended, the entry stays, because a
// take may have been forwarded since, and its answer may bring a grant.
func (e *Entry) evictDenial(now clock.Instant) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.settled() && e.repeatsDenial(now) {
		e.denial.Store(nil) // or the denials until its removal would not be counted
		e.flushStats()
		e.dropped = true
	}
}

// tick returns an idle grant, marks a finished entry as dropped, and reports whether a delta is due.
func (e *Entry) tick(now clock.Instant) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.flushStats()
	if e.demand > 0 {
		e.usedAt = now
	}
	e.peak = max(e.demand, e.peak*3/4)
	e.demand = 0
	idle := e.idle(now)
	if idle || e.expired(now) {
		e.drain()
	}
	// After SettleWithin, the owner has forgotten the grant.
	nothingToSend := e.settled() || now >= e.usedAt.Add(owner.SettleWithin)
	// The entry outlives its denial, or a flood that seldom reaches this node would have to become hot again each time.
	recentlyDenied := e.denial.Load() != nil && now < e.deniedAt.Add(2*e.deniedFor)
	finished := idle && nothingToSend && !recentlyDenied
	if finished || e.closed.Load() {
		e.flushStats()
		e.dropped = true
		return false
	}
	if e.sending {
		return false
	}
	changed := e.used() != e.answered.used || e.returned != e.answered.returned
	renewalDue := e.Left() > 0 && now.Sub(e.renewedAt) > e.cfg.TTL*3/10
	e.sending = changed || renewalDue
	return e.sending
}
