package hybrid

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/spec"
)

// Overflow is the policy for a new key when memory is full and no stored key has refilled, so that none can be evicted.
// The zero value is OverflowDeny.
type Overflow uint8

// The overflow policies.
const (
	OverflowDeny  Overflow = iota // denied with ErrOverflow
	OverflowAllow                 // admitted without being counted

	overflowPolicies int = iota // the number of policies, for arrays indexed by Overflow
)

var overflows = []string{OverflowDeny: "deny", OverflowAllow: "allow"}

// String returns the name of the policy.
func (o Overflow) String() string { return overflows[o] }

// ParseOverflow parses "deny" or "allow".
func ParseOverflow(s string) (Overflow, error) {
	i := slices.Index(overflows, s)
	if i < 0 {
		return 0, fmt.Errorf("overflow %q does not exist; use one of %v", s, overflows)
	}
	return Overflow(i), nil
}

// overflowState paces eviction and warnings while memory is full.
type overflowState struct {
	evicting sync.Mutex // lets one caller evict at a time; acquired before the lock of any table

	// After a search for evictable keys has found none, the next one waits until this time. Limits in dry run back off
	// separately, so that they cannot delay enforced limits.
	retryAt, dryRunRetryAt atomic.Int64

	counts        [overflowPolicies]atomic.Uint64 // see Memory.Overflowed
	lastAt        atomic.Int64                    // when a key last overflowed; 0: not recently
	hadDryRun     atomic.Bool                     // a limit was defined in dry run
	dryRunDropped atomic.Bool                     // since the last warning

	// Used only by the tick.
	logged      bool // the current overflow has been logged
	loggedAt    int64
	dryRunLogAt int64  // the earliest time of the next warning about dry runs
	rejected    uint64 // replica.Store.Rejected at the last warning
	rejectedAt  int64
}

func (e *Engine) inDryRun(limit string) bool {
	if !e.overflow.hadDryRun.Load() {
		return false
	}
	s := e.specOf(limit)
	return s != nil && s.DryRun
}

// keepFull is how long owner and backup keep the record of a refilled key. Reusing it is cheaper than creating one.
const keepFull = int64(4 * time.Second)

// evictPerTick is roughly how many records a tick examines for eviction.
const evictPerTick = 20_000

// Bounds on the work that a new key causes in a full table.
const (
	evictPerSearch = 256 // roughly how many records one search examines
	maxSearches    = 256
	searchBackoff  = int64(time.Millisecond) // the longest backoff after an unsuccessful search
)

// withEviction calls store, and evicts refilled keys until it succeeds. It returns the last result of store. The caller
// must not hold the lock of any table.
func (e *Engine) withEviction(store func() bool) bool {
	return store() || e.evictUntil(false, store)
}

// evictUntil is the slow path of withEviction, after the first call of store has failed.
func (e *Engine) evictUntil(dryRun bool, store func() bool) bool {
	o := &e.overflow
	retryAt := &o.retryAt
	if dryRun {
		retryAt = &o.dryRunRetryAt
	}
	if e.Now() < retryAt.Load() {
		return false
	}
	o.evicting.Lock()
	defer o.evicting.Unlock()
	// Try store first, since the previous holder of the lock may have freed memory. The loop is needed because callers on
	// the fast path may take what a search has freed.
	for range maxSearches {
		if store() {
			return true
		}
		now := e.Now()
		if now < retryAt.Load() {
			break
		}
		if found, next := e.evict(dryRun, now); !found {
			retryAt.Store(next)
			break
		}
	}
	return store()
}

// evict drops some refilled keys and reports whether there were any. If not, next is when to search again. For an
// enforced limit, it sacrifices the keys of dry runs before it gives up.
func (e *Engine) evict(dryRun bool, now int64) (found bool, next int64) {
	backlogs := e.failover.Evict(now, evictPerSearch, 1)
	owned, ownedDue := e.owner.Store.Evict(now, now, evictPerSearch, 1)
	split, splitDue := e.split.Store.Evict(now, now, evictPerSearch, 1)
	found = backlogs+owned+split > 0
	if !found && !dryRun {
		found = e.dropDryRuns()
	}
	return found, min(now+searchBackoff, ownedDue, splitDue)
}

// dropDryRuns drops this node's keys of limits in dry run, and reports whether there were any. Permits are kept,
// because their holders could not renew them otherwise.
func (e *Engine) dropDryRuns() (dropped bool) {
	if !e.overflow.hadDryRun.Load() {
		return false
	}
	for _, o := range []*owner.Owner{e.owner, e.split} {
		keys := map[string]int{}
		o.Store.Count(keys)
		for limit := range keys {
			if s := e.specOf(limit); s != nil && s.DryRun && s.Algorithm != spec.Concurrency {
				o.Store.Drop(limit)
				dropped = true
				e.overflow.dryRunDropped.Store(true)
				e.markActive()
			}
		}
	}
	return dropped
}

// tickMemory evicts keys that refilled a while ago, and logs overflows.
func (e *Engine) tickMemory(now int64) {
	// Spread a pass over one second. Examining all records on every tick would cost more than the decisions do.
	calls := max(1, int(time.Second/e.cfg.Tick))
	e.evictFull(now, calls)
	e.failover.Evict(now-keepFull, evictPerTick, calls)
	e.logLosses(now)
	e.logOverflow(now)
}

// evictFull evicts keys that have been full for keepFull. It visits all partitions in the given number of calls.
func (e *Engine) evictFull(now int64, calls int) {
	e.owner.Store.Evict(now, now-keepFull, evictPerTick, calls)
	e.split.Store.Evict(now, now-keepFull, evictPerTick, calls)
}

const (
	// warnEvery is the shortest time between two warnings of one kind.
	warnEvery = int64(time.Minute)
	// overflowEndsAfter is how long all new keys must fit before an overflow is considered over.
	overflowEndsAfter = int64(10 * time.Second)
)

// logLosses warns of the partitions and the keys in dry run that did not fit into memory.
func (e *Engine) logLosses(now int64) {
	o := &e.overflow
	if rejected := e.owner.Store.Rejected.Load(); rejected != o.rejected && now-o.rejectedAt >= warnEvery {
		o.rejected, o.rejectedAt = rejected, now
		e.cfg.Logger.Warn("no memory for more partitions: some keys have no backup, or are only in the state file of a "+
			"node that has left; start more nodes, or raise max_memory", "bytes", e.budget.Bytes())
	}
	if now >= o.dryRunLogAt && o.dryRunDropped.Swap(false) {
		o.dryRunLogAt = now + warnEvery
		e.cfg.Logger.Warn("evicted the keys of limits in dry run, because enforced limits need the memory; " +
			"raise max_keys or max_memory")
	}
}

// logOverflow logs the beginning and the end of an overflow.
func (e *Engine) logOverflow(now int64) {
	o := &e.overflow
	last := o.lastAt.Load()
	switch {
	case last == 0:
	case now-last >= overflowEndsAfter && !e.budget.Tight():
		o.lastAt.Store(0)
		if o.logged {
			e.cfg.Logger.Info("new keys fit into memory again", "keys", e.budget.Keys(), "bytes", e.budget.Bytes())
		}
		o.logged = false
	case !o.logged && now-o.loggedAt >= warnEvery:
		o.logged, o.loggedAt = true, now
		m := e.Memory()
		e.cfg.Logger.Warn("memory for keys is full, and no stored key has refilled yet; raise max_keys or max_memory, "+
			"or find the client that sends so many keys", "overflow", e.cfg.Overflow.String(),
			"keys", m.Keys, "max_keys", m.MaxKeys, "bytes", m.Used, "max_memory", m.Limit)
	}
}

// Memory describes the memory that the keys of an engine use.
type Memory struct {
	Keys, MaxKeys int64                    // keys owned here, and their bound; 0: none
	Used, Limit   int64                    // bytes, and their bound; 0: none
	Parts         map[string]int64         // bytes by purpose
	Overflowed    [overflowPolicies]uint64 // requests whose key did not fit, by the policy applied
	Full          bool                     // a new key did not fit in the last few seconds
}

// Memory returns the current memory usage.
func (e *Engine) Memory() Memory {
	unbounded := func(n int64) int64 {
		if n == math.MaxInt64 {
			return 0
		}
		return n
	}
	b := e.budget
	m := Memory{Keys: b.Keys(), MaxKeys: unbounded(b.MaxKeys()), Used: b.Bytes(), Limit: unbounded(b.MaxBytes()),
		Parts: make(map[string]int64, budget.Parts), Full: e.overflow.lastAt.Load() != 0}
	for p := range budget.Part(budget.Parts) {
		m.Parts[p.String()] = b.Part(p)
	}
	for i := range m.Overflowed {
		m.Overflowed[i] = e.overflow.counts[i].Load()
	}
	return m
}
