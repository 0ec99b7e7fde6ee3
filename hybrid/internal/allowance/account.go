package allowance

import (
	"math"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/jatah-io/jatah/hybrid/internal/grant"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

const (
	// closed is a bit of Account.used. It lies above every ceiling, so no spend passes while it is set.
	closed = 1 << 62
	// maxCeiling keeps the counters of an account far from that bit.
	maxCeiling = 1 << 61
)

// Account is this node's standing credit for one key. It is safe for concurrent use.
//
// Its counters of tokens are totals since the account began. A spend raises used, as far as ceiling. A report raises
// sent. The owner's answer raises confirmed, and with it the ceiling, which is confirmed plus allowance.
type Account struct {
	used       atomic.Int64 // tokens since the account began, and the bit closed
	ceiling    atomic.Int64 // the most that used may become: the confirmed tokens plus the allowance
	refilledAt atomic.Int64 // see owner.Usage
	windowEnd  atomic.Int64 // all unconfirmed uses lie in the window that ends then
	takes      atomic.Int64 // decisions that the statistics do not have yet
	policy     *owner.Policy
	key        string
	link       *link
	allowance  int64

	// The owner's last word on the key. It serves only to describe decisions, so it need not change in one step.
	free, fullAt atomic.Int64
	heardUsed    atomic.Int64 // the part of used that is subtracted from free already
	heardAt      atomic.Int64 // 0: the key is taken to be full

	onStack atomic.Bool // in Table.spent
	next    *Account    // below it in that stack

	// Under the lock of the Table.
	id               uint64
	hash             uint64
	partition        int
	counter          owner.Counter
	confirmed        int64 // the part of used that an owner has counted
	sent             int64 // the part of used that an owner may have heard of
	counted          int64 // the part of used that the statistics have
	openedAt, usedAt int64
	unconfirmedSince int64 // when the oldest unconfirmed use was first sent; 0: none was
	queued           bool  // in link.queue
	inClosed         bool  // in link.closed
	dropped          bool  // no longer in link.accounts
	reused           bool  // used again after its first tick
}

func accountSize(key string) int64 {
	const inLists = 64
	return int64(unsafe.Sizeof(Account{})) + inLists + int64(len(key))
}

// total returns the tokens that were spent.
func (a *Account) total() int64 { return a.used.Load() &^ closed }

func (a *Account) unconfirmed() int64 { return a.total() - a.confirmed }

// Spend takes n > 0 tokens of standing credit, and counts the decision. It takes no lock and allocates nothing.
// If ok is false, nothing has happened.
func (a *Account) Spend(n, now int64) (balance grant.Balance, ok bool) {
	used, ok := a.spend(n, now)
	if !ok {
		return balance, false
	}
	a.takes.Add(1)
	a.announce(used, n)
	return a.balance(used, now), true
}

// covers says that n more tokens fit under the ceiling, that the lease runs, and that the window is the same.
func (a *Account) covers(used, n, now int64) bool {
	return n <= a.ceiling.Load()-used && now < a.link.until.Load() && now < a.windowEnd.Load()
}

// spend returns the tokens that are spent with these n.
func (a *Account) spend(n, now int64) (used int64, ok bool) {
	if !a.covers(a.used.Load(), n, now) {
		return 0, false
	}
	// The time comes first, so that no report has the tokens without it. A time that is too late only delays refill.
	for {
		old := a.refilledAt.Load()
		if a.refilledAt.CompareAndSwap(old, max(old, now)+n*int64(a.policy.Interval)) {
			break
		}
	}
	for {
		used = a.used.Load()
		if !a.covers(used, n, now) {
			return 0, false
		}
		if a.used.CompareAndSwap(used, used+n) {
			return used + n, true
		}
	}
}

// announce makes the next sync carry the last n tokens of used. The sync leaves at once if they complete half of the
// allowance. Then the confirmation may arrive before the other half is spent.
func (a *Account) announce(used, n int64) {
	table := a.link.table
	if !a.onStack.Load() && !a.onStack.Swap(true) { // most calls need only the load, which is cheaper
		table.push(a)
	}
	confirmed := a.ceiling.Load() - a.allowance // a.confirmed would need the lock
	unconfirmed := used - confirmed
	half := a.halfAllowance()
	reachesHalf := unconfirmed >= half && unconfirmed-n < half
	if reachesHalf {
		table.hurry(a.link)
	}
}

// halfAllowance is at least 2, because a sync for every single use would cost as many packets as asking does.
func (a *Account) halfAllowance() int64 { return max(2, (a.allowance+1)/2) }

// balance estimates the key: the last balance that this node has heard, plus refill, minus this node's uses since.
func (a *Account) balance(used, now int64) grant.Balance {
	rule := a.policy.Rule
	free := a.free.Load()
	reset := time.Duration(max(0, a.fullAt.Load()-now))
	if reset == 0 {
		free = rule.Limit()
	} else if a.policy.Interval > 0 {
		toRefill := int64(math.Ceil(reset.Seconds()*rule.PerSecond() - 1e-6)) // a rounding error must not add a token
		free = max(free, rule.Limit()-toRefill)
	}
	unheard := max(0, used-a.heardUsed.Load())
	return grant.Balance{Remaining: free - unheard, ResetAfter: rule.ResetAfter(reset, now, unheard),
		AsOf: max(a.heardAt.Load(), a.openedAt)}
}

// hear stores the owner's balance of the key. used is how many tokens of the account that balance includes.
// sent is when the question left. An answer to an older question than the last one is ignored.
func (a *Account) hear(used, free int64, reset time.Duration, sent int64) {
	if sent < a.heardAt.Load() {
		return
	}
	a.heardUsed.Store(max(used, a.heardUsed.Load()))
	a.free.Store(free)
	a.fullAt.Store(sent + int64(min(reset, math.MaxInt64/4)))
	a.heardAt.Store(sent)
}

// forgetBalance makes the key count as full again.
func (a *Account) forgetBalance() {
	a.fullAt.Store(0)
	a.heardAt.Store(0)
	a.heardUsed.Store(a.confirmed)
}

// confirm notes that an owner has counted the account's tokens up to the total used. That renews the credit.
func (a *Account) confirm(used int64) {
	if used <= a.confirmed {
		return
	}
	a.confirmed = used
	a.unconfirmedSince = 0
	a.ceiling.Store(min(used+a.allowance, maxCeiling))
	hasUnsent := a.total() > a.sent
	if hasUnsent && a.unconfirmed() >= a.halfAllowance() {
		a.link.table.hurry(a.link)
	}
}

// report returns the uses for a message that leaves now.
func (a *Account) report(now int64) owner.Usage {
	a.sent = a.total()
	if a.unconfirmedSince == 0 {
		a.unconfirmedSince = now
	}
	return owner.Usage{Account: a.id, Total: a.sent, Confirmed: a.confirmed, RefilledAt: a.refilledAt.Load(), Sent: now}
}

// count brings the statistics up to date.
func (a *Account) count() {
	takes := a.takes.Swap(0)
	total := a.total()
	if takes > 0 || total > a.counted {
		a.counter.Count(a.key, takes, total-a.counted, 0)
		a.counted = total
	}
}

// close ends the spending. The answer to each recall has the account's uses from now on, until they are confirmed.
func (a *Account) close() {
	a.used.Or(closed)
	if a.unconfirmed() > 0 && !a.inClosed {
		a.inClosed = true
		a.link.closed = append(a.link.closed, a)
	}
}

// reopen lets spends pass again.
func (a *Account) reopen() { a.used.And(^int64(closed)) }

func (a *Account) isClosed() bool { return a.used.Load()&closed != 0 }

// enqueue lets the next sync carry the account's uses.
func (a *Account) enqueue() {
	if !a.queued && !a.dropped {
		a.queued = true
		a.link.queue = append(a.link.queue, a)
	}
}
