// Package standing lets a node spend a few tokens of any key without asking the key's owner.
// Package near is the owner's side. docs/why/protocol.md explains why both promises hold.
//
// This is the escrow method of databases (O'Neil, 1986), with one standing grant for all keys. A node may have
// owner.Policy.Allowance tokens of a key spent and not yet confirmed, while all of this is true:
//
//   - It has a lease from the key's owner, under the present member table.
//   - The owner has accepted the policy of the limit.
//   - The key is not on the owner's list of keys near their limits.
//
// account.go spends and counts the tokens of one key. sync.go sends the uses to the owners, and applies their replies.
// wire.go has the messages. All times are nanoseconds of this node's clock.
package standing

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/credit"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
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
	lastID  uint64
	bytes   int64
	ticks   int
}

// routes are the links under one member table. The slices never change.
type routes struct {
	table       replica.TableID
	process     uint64 // of this node
	nodes       int
	links       []*link
	byPartition []*link // nil: the partition has no owner
	pausedUntil int64   // see Table.pauseFor; under the lock of the book
}

// otherOwner returns the link to the owner of a partition, if that is another node.
func (r *routes) otherOwner(partition int) *link {
	if l := r.byPartition[partition]; l != nil && l.owner.Process != r.process {
		return l
	}
	return nil
}

// NewTable returns a book without credit.
func NewTable(cfg Config) *Table {
	b := &Table{cfg: cfg}
	b.routes.Store(&routes{byPartition: make([]*link, cfg.Partitions)})
	return b
}

// Find returns the account of a key, if the key has one under this policy. It takes no lock.
func (b *Table) Find(t *owner.Policy, partition int, hash uint64, key string) *Account {
	if a := b.findHash(partition, hash); a != nil && a.policy == t && a.key == key {
		return a
	}
	return nil
}

func (b *Table) findHash(partition int, hash uint64) *Account {
	if l := b.routes.Load().byPartition[partition]; l != nil {
		return l.accounts.Get(hash)
	}
	return nil
}

// lockAccount returns the account of a request's key under any policy, with the book locked.
// It returns nil, and does not lock, if the key has no account.
func (b *Table) lockAccount(r *owner.Request) *Account {
	if b.findHash(r.Partition, r.Hash) == nil {
		return nil
	}
	b.mu.Lock()
	if a := b.findHash(r.Partition, r.Hash); a != nil && a.policy.Limit == r.Policy.Limit && a.key == r.Key {
		return a
	}
	b.mu.Unlock()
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
// closed, and the book tries to get credit for the next take.
func (b *Table) Open(k *Key, n, now int64) *Account {
	if b.routes.Load().otherOwner(k.Partition) == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open(k, n, now)
}

// Take is Open and Account.Spend for a caller that counts the decision itself. Cancel can undo it.
func (b *Table) Take(r *owner.Request, now int64) (balance credit.Balance, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.open(keyOf(r), r.N, now)
	if a == nil {
		return balance, false
	}
	used, ok := a.spend(r.N, now)
	if !ok {
		return balance, false
	}
	a.counted += r.N
	a.announce(used, r.N)
	return a.balance(used, now), true
}

// Covers says whether Take would pass now, and describes the key before that take.
func (b *Table) Covers(r *owner.Request, now int64) (balance credit.Balance, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.open(keyOf(r), r.N, now)
	if a == nil || !a.covers(a.used.Load(), r.N, now) {
		return balance, false
	}
	return a.balance(a.total(), now), true
}

func (b *Table) open(k *Key, n, now int64) *Account {
	routes := b.routes.Load()
	l, allowance := routes.otherOwner(k.Partition), k.Policy.Allowance(routes.nodes)
	if l == nil {
		return nil
	}
	if allowance < n || b.stopped || now < routes.pausedUntil {
		return nil
	}
	a := b.account(l, k, allowance, now)
	if a == nil {
		return nil
	}
	a.returned = a.returned || now >= a.openedAt+b.cfg.Tick
	a.usedAt, l.usedAt = now, now
	accepted := l.accepted[idOf(k.Policy)]
	if !accepted || now >= l.until.Load()-b.cfg.Lease/2 {
		l.want(k.Policy, now)
	}
	if accepted && !l.near[k.Hash] {
		a.used.And(^int64(closed))
	}
	if a.unconfirmed() == 0 {
		a.windowEnd.Store(k.Policy.Rule.WindowEnd(now))
	}
	return a
}

// account finds or makes the account of a key under its policy. It may return nil.
func (b *Table) account(l *link, k *Key, allowance, now int64) *Account {
	if old := l.accounts.Get(k.Hash); old != nil {
		if old.policy == k.Policy && old.key == k.Name {
			return old
		}
		// The key has other policy now, or another key has the same hash. The uses so far must be confirmed first.
		old.close()
		if old.unconfirmed() > 0 {
			return nil
		}
		b.drop(old)
	}
	size := accountSize(k.Name)
	if b.bytes+size > maxBytes || b.cfg.Budget.Tight() || !b.cfg.Budget.Take(budget.Credit, size) {
		return nil
	}
	b.bytes += size
	b.lastID++
	a := &Account{id: b.lastID, policy: k.Policy, key: strings.Clone(k.Name), hash: k.Hash, partition: k.Partition,
		counter: k.Counter, link: l, allowance: allowance, openedAt: now}
	a.used.Store(closed)
	a.ceiling.Store(allowance)
	l.accounts.Put(a.hash, a)
	return a
}

// drop forgets an account, with the uses that it may still have.
func (b *Table) drop(a *Account) {
	a.used.Or(closed)
	a.count()
	a.dropped = true
	a.link.accounts.Delete(a.hash)
	b.bytes -= accountSize(a.key)
	b.cfg.Budget.Add(budget.Credit, -accountSize(a.key))
}

// Cancel undoes a Take, and says whether it could. It cannot once an owner may have heard of the tokens.
func (b *Table) Cancel(r *owner.Request) bool {
	a := b.lockAccount(r)
	if a == nil {
		return false
	}
	defer b.mu.Unlock()
	if a.total()-r.N < a.sent {
		return false
	}
	a.used.Add(-r.N)
	a.refilledAt.Add(-r.N * int64(a.policy.Interval))
	a.counted -= r.N
	return true
}

// Report returns the unconfirmed uses of a request's key, so that the owner counts them before it decides.
func (b *Table) Report(r *owner.Request, now int64) owner.Uses {
	a := b.lockAccount(r)
	if a == nil {
		return owner.Uses{}
	}
	defer b.mu.Unlock()
	if a.unconfirmed() == 0 {
		return owner.Uses{}
	}
	return a.report(now)
}

// Heard takes in the owner's decision on a request that left at the time sent.
func (b *Table) Heard(r *owner.Request, d *owner.Decision, sent int64) {
	a := b.lockAccount(r)
	if a == nil {
		return
	}
	defer b.mu.Unlock()
	var used int64
	if r.Uses.Account == a.id {
		used = r.Uses.Total
	}
	a.hear(used, a.policy.Rule.Limit()-d.Used, d.ResetAfter, sent)
	if !d.Unconfirmed { // otherwise a sync confirms the uses, together with the owner's list
		a.confirm(used)
	}
}

// Known is what this node knows of a key by its account.
type Known struct {
	At         int64 // when the owner was asked for the balance; 0: never
	Free       int64 // tokens at that time
	ResetAfter time.Duration
	Spent      int64 // tokens of this node that Free does not have; 0 once they have refilled
	SpentAt    int64
}

// Known returns what the account of a request's key knows. Without an account, all numbers are 0.
func (b *Table) Known(r *owner.Request, now int64) Known {
	a := b.lockAccount(r)
	if a == nil {
		return Known{}
	}
	defer b.mu.Unlock()
	at := a.heardAt.Load()
	known := Known{At: at, Free: a.free.Load(), ResetAfter: time.Duration(a.fullAt.Load() - at)}
	spent := max(0, a.total()-a.heardUsed.Load())
	spentAt := min(now, a.refilledAt.Load()-spent*int64(a.policy.Interval))
	if now < spentAt+int64(a.policy.Rule.ResetAfter(0, spentAt, spent)) {
		known.Spent, known.SpentAt = spent, spentAt
	}
	return known
}

// Forget drops the uses and the balance of a request's key, because the key was deleted.
func (b *Table) Forget(r *owner.Request) {
	if a := b.lockAccount(r); a != nil {
		defer b.mu.Unlock()
		b.drop(a)
	}
}

// Drop forgets all keys of a limit.
func (b *Table) Drop(limit string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for a := range b.accounts {
		if a.policy.Limit == limit {
			b.drop(a)
		}
	}
}

// accounts yields all accounts, in no order. The loop may drop the account that it has got.
func (b *Table) accounts(yield func(*Account) bool) {
	for _, l := range b.routes.Load().links {
		for a := range l.accounts.All {
			if !yield(a) {
				return
			}
		}
	}
}

// push puts an account on the stack of spent ones, without a lock (Treiber, 1986).
func (b *Table) push(a *Account) {
	for {
		a.next = b.spent.Load()
		if b.spent.CompareAndSwap(a.next, a) {
			return
		}
	}
}

// collect empties the stack of spent accounts. It counts their decisions and queues them for their owners.
func (b *Table) collect(now int64) {
	for a := b.spent.Swap(nil); a != nil; {
		next := a.next
		a.next = nil
		a.stacked.Store(false) // before the counters are read, so that a later spend stacks the account again
		a.returned = a.returned || a.sent > 0
		a.usedAt, a.link.usedAt = now, now
		a.count()
		a.enqueue()
		a = next
	}
}

// Count brings the statistics up to date.
func (b *Table) Count() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.collect(b.cfg.Now())
}

// sweep drops the accounts that are of no use. While the book is crowded, it also drops those of keys that came once.
func (b *Table) sweep(now int64) {
	crowded := b.bytes > maxBytes/4 || b.cfg.Budget.Tight()
	for a := range b.accounts {
		// The owner's receipt may be gone after that time, so the uses could be counted twice.
		if a.unconfirmedSince != 0 && now > a.unconfirmedSince+owner.SettleWithin {
			b.drop(a)
			continue
		}
		keep := keepIdle
		switch {
		case crowded && !a.returned:
			keep = b.cfg.Tick
		case !crowded && now < a.fullAt.Load():
			keep = keepBalance
		}
		if now < a.usedAt+keep || a.unconfirmed() > 0 {
			continue
		}
		a.close()
		if a.unconfirmed() == 0 { // no spend has come in between
			b.drop(a)
		}
	}
}

// SetTable ends all standing credit, because the members have changed. Unconfirmed uses go to the new owners.
// nodes is the number of members.
func (b *Table) SetTable(c *replica.Change, nodes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := &routes{table: c.Table, process: c.Self.Process, nodes: nodes, byPartition: make([]*link, b.cfg.Partitions)}
	links := map[replica.Member]*link{}
	for p := range next.byPartition {
		m := c.Owner(p)
		if links[m] == nil && m != (replica.Member{}) {
			links[m] = newLink(b, m)
			next.links = append(next.links, links[m])
		}
		next.byPartition[p] = links[m]
	}
	var unconfirmed []*Account
	for a := range b.accounts {
		b.drop(a)
		if a.unconfirmed() > 0 {
			unconfirmed = append(unconfirmed, a)
		}
	}
	slices.SortFunc(unconfirmed, byAge)
	for _, a := range unconfirmed {
		if l := next.byPartition[a.partition]; l != nil {
			b.move(a, l, nodes)
		}
	}
	b.routes.Store(next)
}

// byAge orders accounts, so that seeded runs repeat.
func byAge(a, b *Account) int { return cmp.Compare(a.id, b.id) }

// move continues a dropped account under a new link.
func (b *Table) move(old *Account, l *link, nodes int) {
	a := &Account{id: old.id, policy: old.policy, key: old.key, hash: old.hash, partition: old.partition,
		counter: old.counter, link: l, allowance: old.policy.Allowance(nodes), openedAt: old.openedAt, usedAt: old.usedAt,
		confirmed: old.confirmed, sent: old.sent, counted: old.counted, unconfirmedSince: old.unconfirmedSince}
	a.used.Store(old.used.Load())
	a.ceiling.Store(min(a.confirmed+a.allowance, maxCeiling))
	a.refilledAt.Store(old.refilledAt.Load())
	a.windowEnd.Store(old.windowEnd.Load())
	a.forgetBalance()
	l.accounts.Put(a.hash, a)
	b.bytes += accountSize(a.key)
	b.cfg.Budget.Add(budget.Credit, accountSize(a.key))
	a.close()
	a.enqueue()
	b.hurry(l)
}

// Stop ends all standing credit for good, and sends the last uses.
func (b *Table) Stop(now int64) {
	b.mu.Lock()
	b.stopped = true
	for _, l := range b.routes.Load().links {
		l.closeAll()
	}
	b.mu.Unlock()
	b.sync(now, everyLink)
}

// Settled says that the owners have confirmed all uses.
func (b *Table) Settled() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for a := range b.accounts {
		if a.unconfirmed() > 0 {
			return false
		}
	}
	return true
}
