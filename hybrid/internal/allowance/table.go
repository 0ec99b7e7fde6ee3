// Package allowance lets a node spend a few tokens of any key without asking the key's owner.
// Package lowbalance is the owner's side. docs/why/protocol.md explains why both promises hold.
//
// This is the escrow method of databases (O'Neil, 1986), with one standing grant for all keys. A node may have
// owner.Policy.Allowance tokens of a key spent and not yet confirmed, while all of this is true:
//
//   - It has a lease from the key's owner, under the present member table.
//   - The owner has accepted the policy of the limit.
//   - The key is not on the owner's list of keys near their limits.
//
// # Words
//
//   - account: the standing credit of one key at this node. A closed account lets no take pass.
//   - link: all that this node keeps for one owner. It has the lease, the owner's list and the accounts.
//   - sync: a message that reports uses to an owner. The reply confirms them and renews the lease.
//   - recall: a message of an owner that closes accounts. The answer has their uses.
//
// table.go finds and opens accounts, and account.go spends their tokens. report.go lets the uses travel with a request.
// sync.go sends the uses to the owners, and applies their replies to the links (link.go). upkeep.go drops idle accounts
// and follows the member table. wire.go has the messages. All times are nanoseconds of this node's clock.
package allowance

import (
	"cmp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/grant"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/roundtrip"
)

const (
	// maxBytes bounds the accounts of a node, so that all their uses fit into one message. Further keys ask.
	maxBytes = 12 << 20
	// An idle account stays for keepIdle. It stays for keepBalance while it knows that its key is not full.
	keepIdle    = int64(4 * time.Second)
	keepBalance = int64(15 * time.Second)
	// sweepTicks is how often idle accounts are looked for.
	sweepTicks = 10
)

// Config is what a Table needs.
type Config struct {
	Partitions int
	Tick       int64
	Lease      int64 // from the sending of a sync that was answered
	Budget     *budget.Budget
	Farthest   *roundtrip.Farthest
	Now        func() int64
	MaxMessage func() int                                                                    // bytes of a packet
	Send       func(to replica.Member, msg []byte, done func(reply []byte, err error)) error // see ReadSync
	Wake       func()                                                                        // asks for Poll
}

// Table has the standing credit of one node. It is safe for concurrent use.
type Table struct {
	cfg     Config
	routes  atomic.Pointer[routes]
	spent   atomic.Pointer[Account] // a stack of the accounts that were used since the last look
	hurried atomic.Bool             // some link is in a hurry

	mu      sync.Mutex // guards the rest, all links and all accounts
	stopped bool       // the node is leaving
	lastID  uint64     // of an account
	bytes   int64      // of all accounts
	ticks   int        // see sweepTicks
}

// routes are the links under one member table. The slices never change.
type routes struct {
	table       replica.ViewID
	process     uint64  // of this node
	nodes       int     // members of the table
	links       []*link // one for each owner
	byPartition []*link // nil: the partition has no owner
	pausedUntil int64   // see Table.pauseFor; under the lock of the Table
}

// otherOwner returns the link to the owner of a partition, if that is another node.
func (r *routes) otherOwner(partition int) *link {
	if l := r.byPartition[partition]; l != nil && l.owner.Process != r.process {
		return l
	}
	return nil
}

// NewTable returns a table without credit.
func NewTable(cfg Config) *Table {
	t := &Table{cfg: cfg}
	t.routes.Store(&routes{byPartition: make([]*link, cfg.Partitions)})
	return t
}

// Find returns the account of a key, if the key has one under this policy. It takes no lock.
func (t *Table) Find(policy *owner.Policy, partition int, hash uint64, key string) *Account {
	if a := t.findHash(partition, hash); a != nil && a.policy == policy && a.key == key {
		return a
	}
	return nil
}

func (t *Table) findHash(partition int, hash uint64) *Account {
	if l := t.routes.Load().byPartition[partition]; l != nil {
		return l.accounts.Get(hash)
	}
	return nil
}

// lockAccount returns the account of a request's key under any policy, with the table locked.
// It returns nil, and does not lock, if the key has no account.
func (t *Table) lockAccount(r *owner.Request) *Account {
	if t.findHash(r.Partition, r.Hash) == nil {
		return nil
	}
	t.mu.Lock()
	a := t.findHash(r.Partition, r.Hash) // it may have changed before the lock
	if a != nil && a.policy.Limit == r.Policy.Limit && a.key == r.Key {
		return a
	}
	t.mu.Unlock()
	return nil
}

// Key is the part of an owner.Request that an account needs. The whole request would make the stack of a new goroutine
// grow, which costs more than the take.
type Key struct {
	Policy    *owner.Policy
	Name      string
	Hash      uint64
	Partition int
	Counter   owner.Counter
}

func keyOf(r *owner.Request) *Key {
	return &Key{Policy: r.Policy, Name: r.Key, Hash: r.Hash, Partition: r.Partition, Counter: r.Counter}
}

// Open returns the account for a take of n tokens, or nil. If the key has no standing credit now, the account is
// closed, and the table tries to get credit for the next take.
func (t *Table) Open(k *Key, n, now int64) *Account {
	if t.routes.Load().otherOwner(k.Partition) == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open(k, n, now)
}

// Take is Open and Account.Spend for a caller that counts the decision itself. Cancel can undo it.
func (t *Table) Take(r *owner.Request, now int64) (balance grant.Balance, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.open(keyOf(r), r.N, now)
	if a == nil {
		return balance, false
	}
	used, ok := a.spend(r.N, now)
	if !ok {
		return balance, false
	}
	a.counted += r.N // the caller counts these tokens, so Account.count must not
	a.announce(used, r.N)
	return a.balance(used, now), true
}

// Covers says whether Take would pass now, and describes the key before that take.
func (t *Table) Covers(r *owner.Request, now int64) (balance grant.Balance, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.open(keyOf(r), r.N, now)
	if a == nil || !a.covers(a.used.Load(), r.N, now) {
		return balance, false
	}
	return a.balance(a.total(), now), true
}

// open is Open under the lock.
func (t *Table) open(k *Key, n, now int64) *Account {
	routes := t.routes.Load()
	l := routes.otherOwner(k.Partition)
	if l == nil {
		return nil
	}
	allowance := k.Policy.Allowance(routes.nodes)
	if allowance < n || t.stopped || now < routes.pausedUntil {
		return nil
	}
	a := t.account(l, k, allowance, now)
	if a == nil {
		return nil
	}
	if now >= a.openedAt+t.cfg.Tick {
		a.reused = true
	}
	a.usedAt, l.usedAt = now, now
	accepted := l.accepted[idOf(k.Policy)]
	leaseHalfOver := now >= l.until.Load()-t.cfg.Lease/2
	if !accepted || leaseHalfOver {
		l.want(k.Policy, now)
	}
	if accepted && !l.near[k.Hash] {
		a.reopen()
	}
	// All unconfirmed uses must lie in one window. So the next window begins only when none is left.
	if a.unconfirmed() == 0 {
		a.windowEnd.Store(k.Policy.Rule.WindowEnd(now))
	}
	return a
}

// account finds or makes the account of a key under its policy. A new account is closed.
// The result is nil if there is no room, or if another account with the same hash still has unconfirmed uses.
func (t *Table) account(l *link, k *Key, allowance, now int64) *Account {
	if old := l.accounts.Get(k.Hash); old != nil {
		if old.policy == k.Policy && old.key == k.Name {
			return old
		}
		// The key has another policy now, or another key has the same hash. The uses so far must be confirmed first.
		old.close()
		if old.unconfirmed() > 0 {
			return nil
		}
		t.drop(old)
	}
	size := accountSize(k.Name)
	if t.bytes+size > maxBytes || t.cfg.Budget.Tight() {
		return nil
	}
	if !t.cfg.Budget.Take(budget.Credit, size) {
		return nil
	}
	t.bytes += size
	t.lastID++
	a := &Account{id: t.lastID, policy: k.Policy, key: strings.Clone(k.Name), hash: k.Hash, partition: k.Partition,
		counter: k.Counter, link: l, allowance: allowance, openedAt: now}
	a.used.Store(closed)
	a.ceiling.Store(allowance)
	l.accounts.Put(a.hash, a)
	return a
}

// drop forgets an account, with the uses that it may still have.
func (t *Table) drop(a *Account) {
	a.used.Or(closed)
	a.count()
	a.dropped = true
	a.link.accounts.Delete(a.hash)
	t.bytes -= accountSize(a.key)
	t.cfg.Budget.Add(budget.Credit, -accountSize(a.key))
}

// Cancel carries out a refund by taking its tokens out of the key's unsent usage, and describes the key afterwards.
// It fails if there is too little of that, or if the take is too old to be part of it.
func (t *Table) Cancel(r *owner.Request, now int64) (balance grant.Balance, ok bool) {
	a := t.lockAccount(r)
	if a == nil {
		return balance, false
	}
	defer t.mu.Unlock()
	rule, takenAt := a.policy.Rule, cmp.Or(r.At, now)
	recent := now-takenAt < min(t.cfg.Tick, int64(rule.Memory()))
	sameWindow := rule.WindowEnd(takenAt) == a.windowEnd.Load()
	if unsent := a.total() - a.sent; unsent < r.N || !recent || !sameWindow {
		return balance, false
	}
	a.used.Add(-r.N)
	a.refilledAt.Add(-r.N * int64(a.policy.Interval))
	a.counted -= r.N
	return a.balance(a.total(), now), true
}

// Forget drops the uses and the balance of a request's key, because the key was deleted.
func (t *Table) Forget(r *owner.Request) {
	if a := t.lockAccount(r); a != nil {
		defer t.mu.Unlock()
		t.drop(a)
	}
}

// Drop forgets all keys of a limit.
func (t *Table) Drop(limit string) { t.DropKeys(limit, func(string) bool { return true }) }

// DropKeys forgets the keys of a limit for which match is true.
func (t *Table) DropKeys(limit string, match func(key string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for a := range t.accounts {
		if a.policy.Limit == limit && match(a.key) {
			t.drop(a)
		}
	}
}

// accounts yields all accounts, in no order. The loop may drop the account that it has got.
func (t *Table) accounts(yield func(*Account) bool) {
	for _, l := range t.routes.Load().links {
		for a := range l.accounts.All {
			if !yield(a) {
				return
			}
		}
	}
}
