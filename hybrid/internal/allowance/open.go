package allowance

import (
	"github.com/jatah-io/jatah/hybrid/internal/index"
	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// Open returns the account for a take of n tokens, and creates it if necessary. It returns nil if the take cannot use
// an allowance, as when this node owns the key, n is too large, or the table is full. If the key has no allowance at
// the moment, the account is closed, and the table requests a session in time for the next take.
func (t *Table) Open(k *Key, n int64, now clock.Instant) *Account {
	routes := t.routes.Load()
	l := routes.otherOwner(k.Partition)
	if l == nil {
		return nil
	}
	a, opened := t.openNew(routes, l, k, n, now)
	if opened {
		return a
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if a != nil {
		//jatah:mutant overtaken-account-is-dropped
		if noSweepFindsIt := index.Get(&l.accounts, a.hash) != a || t.routes.Load() != routes; noSweepFindsIt {
			t.drop(a)
		}
	}
	return t.open(k, n, now)
}

// openNew is open without a lock, for the ordinary case: the key has no account, and the link needs nothing from its
// owner. If opened is false, the caller must go on with the lock, and drop a unless it is in the table.
//
// Whoever revokes an allowance changes a condition first, and then closes the accounts that it finds. openNew adds the
// account first, and then checks the conditions. So either it sees the change, or its account is closed.
func (t *Table) openNew(r *routes, l *link, k *Key, n int64, now clock.Instant) (a *Account, opened bool) {
	id, nodes := idOf(k.Policy), l.nodes.Load()
	permitted := func() bool { // mayOpen comes last, because SetView pauses the routes and then empties l.low
		//jatah:mutant opening-sees-new-size
		return l.nodes.Load() == nodes && l.permits(id, k.Hash) && t.mayOpen(r, k, n, now)
	}
	needsOwner := l.sessionHalfOver(now) || k.Policy.Slow && !l.readsBoard.Load()
	if needsOwner || index.Get(&l.accounts, k.Hash) != nil || !permitted() || !t.reserve(k.Name) {
		return nil, false
	}
	a = newAccount(l, k, int(nodes), now)
	if k.Policy.Slow {
		a.readBoard(now)
	}
	a.enterWindow(now)
	//jatah:mutant opening-checks-after-it-adds
	if !index.Add(&l.accounts, a.hash, a) || !permitted() {
		return a, false
	}
	//jatah:mutant opening-sees-new-post
	knowsEnough := !k.Policy.Slow || a.hasLatestPost()
	return a, knowsEnough && a.openUnlessClosed()
}

// open is Open with t.mu held.
func (t *Table) open(k *Key, n int64, now clock.Instant) *Account {
	routes := t.routes.Load()
	l := routes.otherOwner(k.Partition)
	if l == nil || !t.mayOpen(routes, k, n, now) {
		return nil
	}
	a := t.account(l, k, now)
	if a == nil {
		return nil
	}
	if a.used.Load()&unopened != 0 { // take it over from openNew, which may have read the board while that changed
		a.close()
		a.used.And(^int64(unopened))
		//jatah:mutant torn-post-is-dropped
		a.dropBalance()
	}
	if now >= a.openedAt.Add(t.cfg.Tick) {
		a.reused = true
	}
	a.usedAt, t.usedAt = now, now
	if k.Policy.Slow {
		l.readsBoard.Store(true)
	}
	id := idOf(k.Policy)
	if !l.accepts(id) || l.sessionHalfOver(now) {
		l.want(k.Policy, now)
	}
	if l.permits(id, k.Hash) {
		if k.Policy.Slow && (a.isClosed() || a.balanceAt.Load() == 0) {
			a.readBoard(now)
		}
		//jatah:mutant slow-quota-needs-its-balance
		if needsBalance := k.Policy.Slow && !k.Policy.Hybrid; !needsBalance || a.balanceAt.Load() != 0 {
			a.used.And(^int64(closed)) // reopen it
		}
	}
	// A delta covers a single window, so the account moves to the next one only when all usage is confirmed.
	if a.unconfirmed() == 0 {
		a.enterWindow(now)
	}
	return a
}

// mayOpen reports whether a take of n tokens may use an allowance at all.
func (t *Table) mayOpen(r *routes, k *Key, n int64, now clock.Instant) bool {
	return n <= k.Policy.MaxUnconfirmed(int(t.nodes.Load())) && now >= r.pausedUntil.Load()
}

// account finds or creates the account of a key under its policy. A new account is closed. It returns nil if the table
// is full, or if another account with the same hash still has unconfirmed usage.
func (t *Table) account(l *link, k *Key, now clock.Instant) *Account {
	nodes := int(l.nodes.Load())
	if old := index.Get(&l.accounts, k.Hash); old != nil {
		if old.policy == k.Policy && old.key == k.Name && old.allowance == k.Policy.Allowance(nodes) {
			return old
		}
		// The policy or the allowance has changed, or the hashes of two keys collide. The old usage must be confirmed first.
		old.close()
		if old.unconfirmed() > 0 {
			return nil
		}
		t.drop(old)
	}
	if !t.reserve(k.Name) {
		return nil
	}
	a := newAccount(l, k, nodes, now)
	if index.MakeRoom(&l.accounts); !index.Add(&l.accounts, a.hash, a) { // openNew has taken the place, or the room
		t.drop(a)
		return t.account(l, k, now)
	}
	return a
}

// reserve counts the memory of a new account, if it fits. Concurrent calls may exceed the table's bound by one each.
func (t *Table) reserve(key string) bool {
	size := accountSize(key)
	if !t.hasRoomFor(t.bytes.Load()+size) || t.cfg.Budget.Tight() || !t.cfg.Budget.Take(budget.Escrow, size) {
		return false
	}
	t.bytes.Add(size)
	return true
}

// hasRoomFor reports whether the accounts may take so many bytes.
//
// An account stays for a tick after its last take, to keep the key's balance, so maxBytes suffices for about 150,000
// new keys a second. Beyond that, the table grows instead of forgetting balances sooner. It does not while deltas wait
// for their syncs, because more accounts would only delay the deltas further.
func (t *Table) hasRoomFor(bytes int64) bool {
	if bytes <= maxBytes {
		return true
	}
	deltaBytes := bytes
	for _, l := range t.routes.Load().links {
		deltaBytes -= int64(index.Len(&l.accounts)) * accountStruct
	}
	//jatah:mutant table-grows-only-while-syncs-keep-up
	//jatah:mutant deltas-fit-into-one-answer
	return !t.lagging.Load() && deltaBytes <= maxBytes && bytes <= t.cfg.Budget.MaxBytes()/budgetParts
}

// drop removes an account, along with any unconfirmed usage.
func (t *Table) drop(a *Account) {
	if a.dropped {
		return
	}
	a.used.Or(closed)
	a.flushStats()
	a.dropped = true
	if index.Get(&a.link.accounts, a.hash) == a {
		index.Delete(&a.link.accounts, a.hash)
	}
	t.bytes.Add(-accountSize(a.key))
	t.cfg.Budget.Add(budget.Escrow, -accountSize(a.key))
}
