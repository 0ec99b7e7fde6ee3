package hybrid

import (
	"math"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/budget"
)

// Overflow says what a new key gets when all room is taken by keys that are not full. The zero value is OverflowDeny.
type Overflow uint8

// The answers to a new key without room.
const (
	OverflowDeny   Overflow = iota // refused, with ErrOverflow
	OverflowAllow                  // admitted, and not counted on any key
	OverflowShared                 // decided on one of 1024 shared keys, chosen by a seeded hash
	numOverflows
)

// Overflows is the number of different policies, for tables indexed by Overflow.
const Overflows = int(numOverflows)

var overflowNames = [...]string{OverflowDeny: "deny", OverflowAllow: "allow", OverflowShared: "shared"}

// String returns the name of the policy.
func (o Overflow) String() string { return name(overflowNames[:], int(o)) }

// ParseOverflow reads "deny", "allow" or "shared".
func ParseOverflow(s string) (Overflow, error) {
	i, err := parse("overflow", overflowNames[:], s)
	return Overflow(i), err
}

// MarshalText writes the policy's name.
func (o Overflow) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// UnmarshalText reads what ParseOverflow reads.
func (o *Overflow) UnmarshalText(b []byte) (err error) {
	*o, err = ParseOverflow(string(b))
	return err
}

// sharedKey is the key that stands in for one without room. It is an ordinary key, stored beyond the bounds.
func sharedKey(hash uint64, plan string) string {
	key := "\x00overflow:" + strconv.Itoa(int(hash>>54))
	if plan != "" {
		key += ":" + plan
	}
	return key
}

// onSharedKey says that a refund or a peek belongs to a shared key, because the takes of its key go there.
func (e *Engine) onSharedKey(o *owner.Owner, r *owner.Request, now int64) bool {
	follows := (r.Op == owner.Refund || r.Op == owner.Peek) && !r.Force && !r.Terms.Permits
	if !follows || e.cfg.Overflow != OverflowShared || e.overflow.lastAt.Load() == 0 || !e.budget.Tight() {
		return false
	}
	_, at := o.Look(now, *r)
	return at == 0
}

// overflowState is what a node knows of its lack of room.
type overflowState struct {
	lastAt    atomic.Int64 // when a key last found no room; 0: not lately
	evictedAt atomic.Int64 // when a new key last looked for room in vain
	loggedAt  int64        // only the tick uses this and logged
	logged    bool
}

// keepFull is how long the record of a full key stays, at owner and backup. A known key is cheaper than a new one.
const keepFull = int64(4 * time.Second)

// evictPerTick is about how many records a tick looks at, to find those of keys that are full again.
const evictPerTick = 20_000

func (e *Engine) evict(now, before int64, most int) int {
	e.fallback.Evict(before, most)
	return e.owner.Store.Evict(now, before, most) + e.split.Store.Evict(now, before, most)
}

// makeRoom evicts full keys for a new one, and says whether it did. A flood tries that once in a millisecond.
func (e *Engine) makeRoom(now int64) bool {
	last := e.overflow.evictedAt.Load()
	if now-last < int64(time.Millisecond) || !e.overflow.evictedAt.CompareAndSwap(last, now) {
		return false
	}
	return e.evict(now, now, 256) > 0 && e.overflow.evictedAt.CompareAndSwap(now, last)
}

// tickMemory evicts keys that have been full for a while. It logs a lack of room, at most once a minute, and its end.
func (e *Engine) tickMemory(now int64) {
	// A pass takes a second. To look at all records in each tick would cost more than the decisions do.
	ticks := max(1, int(time.Second/e.cfg.Tick))
	e.fallback.Evict(now-keepFull, evictPerTick)
	e.owner.Store.EvictSome(now, now-keepFull, evictPerTick, ticks)
	e.split.Store.EvictSome(now, now-keepFull, evictPerTick, ticks)
	o := &e.overflow
	switch last := o.lastAt.Load(); {
	case last == 0:
	case now-last >= int64(10*time.Second) && !e.budget.Tight():
		o.lastAt.Store(0)
		if o.logged {
			e.cfg.Logger.Info("there is room for new keys again", "keys", e.budget.Keys(), "bytes", e.budget.Bytes())
		}
		o.logged = false
	case !o.logged && now-o.loggedAt >= int64(time.Minute):
		o.logged, o.loggedAt = true, now
		m := e.Memory()
		e.cfg.Logger.Warn("no room for new keys: no stored key has refilled yet; raise max_keys or max_memory, "+
			"or find the client that sends so many keys", "overflow", e.cfg.Overflow.String(),
			"keys", m.Keys, "max_keys", m.MaxKeys, "bytes", m.Used, "max_memory", m.Limit)
	}
}

// Memory describes the memory that the keys of an engine use.
type Memory struct {
	Keys, MaxKeys int64             // keys owned here, and their bound; 0: none
	Used, Limit   int64             // bytes, and their bound; 0: none
	Parts         map[string]int64  // bytes by what they are for
	Overflowed    [Overflows]uint64 // requests of new keys that found no room, by what they got
	Full          bool              // a new key found no room in the last seconds
}

// Memory counts the memory of keys.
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
		m.Overflowed[i] = e.stats.overflowed[i].Load()
	}
	return m
}
