package grant

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

const (
	// A node returns credit that it has not used for idleAfter, or for idleAtFirst if it has never used any.
	idleAtFirst = int64(2 * time.Second)
	idleAfter   = int64(8 * time.Second)
	// Entry.word has the credit in its high bits, and counts takes in the low ones. So one swap decides and counts.
	takeBits = 26
	maxTakes = 1<<takeBits - 1
)

// Entry is one busy key. It is safe for concurrent use.
//
// Each granted token is credit, used, or returned: granted = Left() + used() + returned. A spend changes only word,
// so that it needs no lock. The used tokens are computed from the rest.
type Entry struct {
	Key     string
	short   [24]byte                     // holds a short Key, which saves Find a cache miss
	word    atomic.Uint64                // the credit and the count of takes: see takeBits
	policy  atomic.Pointer[owner.Policy] // credit and refusal hold for this policy only
	free    atomic.Int64                 // tokens at the owner, by its last answer
	reset   atomic.Int64                 // until the key is full, once all credit is spent
	step    atomic.Uint64                // a float64: the time that one token needs to refill; 0 in windows
	heardAt atomic.Int64                 // of the owner's last answer
	until   atomic.Int64                 // the credit has ended by then, even if this process has missed its ticks
	refusal atomic.Pointer[refusal]

	table   *Table
	cfg     *Config
	id      uint64
	dropped atomic.Bool

	mu                sync.Mutex
	granted, returned int64                          // the rest of granted is credit, or is used
	answered          struct{ used, returned int64 } // the sums that the owner has confirmed
	denied            atomic.Int64                   // not under mu; here it shares no cache line with refusal
	blocked           atomic.Int64                   // as denied, for refusals by a block
	counted           int64                          // used tokens that the statistics have
	renewedAt         int64                          // when the last request left that renewed the credit
	usedAt            int64
	refusedAt         int64
	recall            owner.Recall // the last one: see DuplicateRecall
	recalledAt        int64
	invalidatedAt     int64 // see Invalidate
	cost              int64 // of the last request that went to the owner
	demand, peak      int64 // tokens asked for in this tick, and the fading maximum of earlier ticks
	reporting         bool  // a report is on its way
}

// Balance describes a key after a local decision.
type Balance struct {
	Remaining  int64
	ResetAfter time.Duration
	AsOf       int64
}

// Policy returns the policy of the key's last request, or nil.
func (e *Entry) Policy() *owner.Policy { return e.policy.Load() }

// Left returns the credit.
func (e *Entry) Left() int64 { return int64(e.word.Load() >> takeBits) }

// Answered says that an owner has answered for the key.
func (e *Entry) Answered() bool { return e != nil && e.heardAt.Load() != 0 }

// Spend takes n tokens of credit, and counts the decision.
func (e *Entry) Spend(n, now int64) (left int64, ok bool) { return e.spend(n, now, 1) }

// spend takes n tokens, and adds takes to the count. It is on the hot path, and just small enough to be inlined.
func (e *Entry) spend(n, now int64, takes uint64) (left int64, ok bool) {
	if now >= e.until.Load() {
		return 0, false
	}
	for {
		w := e.word.Load()
		// The credit is too small, n is not positive, or the count of takes would overflow into the credit.
		if uint64(n-1) >= w>>takeBits || w&maxTakes == maxTakes {
			return 0, false
		}
		if e.word.CompareAndSwap(w, w-(uint64(n)<<takeBits)+takes) {
			return int64(w>>takeBits) - n, true
		}
	}
}

// SpendUncounted is Spend for a caller that counts the decision itself.
func (e *Entry) SpendUncounted(n, now int64) (left int64, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	left, ok = e.spend(n, now, 0)
	if ok {
		e.counted += n
		e.demand += n
	}
	return left, ok
}

// Balance describes the key when so much credit is left.
func (e *Entry) Balance(left int64) Balance {
	reset := e.reset.Load() - int64(float64(left)*math.Float64frombits(e.step.Load()))
	return Balance{Remaining: e.free.Load() + left, ResetAfter: time.Duration(max(0, reset)), AsOf: e.heardAt.Load()}
}

// drain counts all credit as returned.
func (e *Entry) drain() {
	old := e.word.And(maxTakes) // this clears the credit, and keeps the count of takes
	e.returned += int64(old >> takeBits)
}

func (e *Entry) used() int64 { return e.granted - e.returned - e.Left() }

// Unreported returns the tokens that were spent since the owner's last answer.
func (e *Entry) Unreported() int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.used() - e.answered.used
}

// Missed notes a request of n tokens that the credit did not cover. The rest of the credit goes back with it.
func (e *Entry) Missed(policy *owner.Policy, n, now int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.policy.Load() != policy {
		e.drain()
		e.refusal.Store(nil)
		e.step.Store(0) // until the next answer under the new policy
		e.policy.Store(policy)
	} else if e.Left() < n {
		e.drain()
	}
	e.cost = min(n, owner.MaxGrant)
	e.usedAt = now
	e.demand += e.cost
}

// Report returns what the owner must know. With wantsMore, it asks for what the node needs in three ticks.
func (e *Entry) Report(wantsMore bool, now int64) owner.GrantReport {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.count()
	c := owner.GrantReport{Granted: e.granted, Used: e.used(), Returned: e.returned, Counted: e.answered.used}
	if wantsMore && !e.idle(now) && !e.dropped.Load() {
		c.Want = 3 * (max(e.demand, e.peak) + e.cost)
	}
	if c.Want > 0 || !e.settled() {
		c.ID = e.id
	}
	return c
}

// Reported ends a report that Cache.Tick asked for, answered or not.
func (e *Entry) Reported() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.reporting = false
}

// Apply takes in the owner's answer to a request that was made under a policy, and left at the time sent.
func (e *Entry) Apply(policy *owner.Policy, r *owner.Request, d *owner.Decision, sent, now int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r.Grant.ID == e.id {
		e.answered.used = max(e.answered.used, r.Grant.Used)
		e.answered.returned = max(e.answered.returned, r.Grant.Returned)
		if now >= e.until.Load() {
			e.drain() // a renewal must not bring back credit that has ended
		}
		e.renewedAt = max(e.renewedAt, sent)
		e.until.Store(e.renewedAt + e.cfg.TTL)
	}
	more := max(0, d.Granted-e.granted)
	// A late answer may come from a former owner. Newer answers have renewed only the credit that their owner knows.
	stale := e.policy.Load() != policy || e.endsBeforeNextTick(sent, now)
	staleGrant := stale && more > 0
	tooMuch := e.Left()+more > owner.MaxGrant // for the bits of e.word
	if d.Recall || staleGrant || tooMuch || e.expired(now) {
		e.giveUp(d.Granted)
		more = 0
	}
	if e.policy.Load() != policy {
		return
	}
	step := refillStep(r.Policy)
	e.step.Store(math.Float64bits(step))
	e.free.Store(max(0, d.Free))
	e.reset.Store(int64(min(d.ResetAfter, maxWait)) + int64(float64(e.Left()+more)*step))
	e.heardAt.Store(now)
	e.granted += more
	e.word.Add(uint64(more) << takeBits)
}

// refillStep returns the nanoseconds in which one token refills, or 0 if the tokens do not refill evenly.
func refillStep(policy *owner.Policy) float64 {
	if rule := policy.Rule; rule.Linear() && rule.PerSecond() > 0 {
		return float64(time.Second) / rule.PerSecond()
	}
	return 0
}

// expired says that the credit must go back now, while the owner still expects that.
func (e *Entry) expired(now int64) bool {
	return e.dropped.Load() || e.endsBeforeNextTick(e.renewedAt, now)
}

// endsBeforeNextTick says that credit ends within a tick, if the request for it left at the time sent.
func (e *Entry) endsBeforeNextTick(sent, now int64) bool {
	return now+e.cfg.Tick > sent+e.cfg.TTL
}

// giveUp is drain, also for credit that the owner has granted and that has not arrived.
func (e *Entry) giveUp(granted int64) {
	more := max(0, granted-e.granted)
	e.granted += more
	e.returned += more
	e.drain()
}

// DuplicateRecall notes a recall, and says that the report for the same recall may still be on its way.
// An owner repeats its recall for each request that waits. From a far owner, thousands can come in one round trip.
func (e *Entry) DuplicateRecall(r owner.Recall, now int64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r == e.recall && now < e.recalledAt+e.cfg.Farthest.Load() {
		return true
	}
	e.recall = r
	e.recalledAt = now
	return false
}

// Return gives up the credit. The next report tells the owner. The zero Recall stands for this node's own wish.
func (e *Entry) Return(r owner.Recall) (mustReport bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r.ID != 0 && r.ID != e.id {
		return false
	}
	e.giveUp(r.Granted)
	if r.ID != 0 {
		// No true sum is -1, so a report follows. After a crash the owner may know less than its predecessor did.
		e.answered.returned = -1
	}
	return !e.settled()
}

// idle says that the key has not been used for so long that its credit goes back.
func (e *Entry) idle(now int64) bool {
	if e.counted == 0 {
		return now >= e.usedAt+idleAtFirst
	}
	return now >= e.usedAt+idleAfter
}

// settled says that the owner knows of each granted token that it was used or returned.
func (e *Entry) settled() bool { return e.answered.used+e.answered.returned == e.granted }

// Count brings the statistics up to date.
func (e *Entry) FlushStats() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.count()
}

// count moves the takes and denials since its last call into the statistics and the demand. Called with mu held.
func (e *Entry) count() {
	if e.blocked.Load() != 0 {
		e.demand++ // the key is in use, but needs no credit
		e.table.CountBlocked(e.Policy(), e.Key, e.blocked.Swap(0))
	}
	if e.word.Load()&maxTakes == 0 && e.denied.Load() == 0 {
		return
	}
	w := e.word.And(^uint64(maxTakes)) // this clears the count of takes, and keeps the credit
	denied := e.denied.Swap(0)
	left, takes := int64(w>>takeBits), int64(w&maxTakes)
	used := e.granted - e.returned - left
	tokens := used - e.counted
	e.counted += tokens
	e.demand += tokens + min(denied*e.cost, owner.MaxGrant)
	e.table.Count(e.Policy(), e.Key, takes, tokens, denied)
}

// tick returns idle credit, drops a finished entry, and says whether a report is due.
func (e *Entry) tick(now int64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.count()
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
	nothingToTell := e.settled() || now >= e.usedAt+owner.SettleWithin
	finished := idle && nothingToTell
	if finished || e.table.closed.Load() {
		e.count()
		e.dropped.Store(true)
		return false
	}
	if e.reporting {
		return false
	}
	news := e.used() != e.answered.used || e.returned != e.answered.returned
	renewalDue := e.Left() > 0 && now-e.renewedAt > e.cfg.TTL*3/10
	e.reporting = news || renewalDue
	return e.reporting
}
