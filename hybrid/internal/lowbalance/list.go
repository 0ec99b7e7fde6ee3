// Package lowbalance is the owner's side of standing credit. Package allowance is the other side.
//
// Every node may spend a few tokens of every key without asking, so the owner keeps half of each key back. A key that
// has less is near its limit. This package lists such keys, and knows which nodes have heard of the list (holders.go).
// The owner gives away the other half of a key only when all have.
//
// A holder is a member that may have standing credit. A recall tells a holder of the list, and asks for its uses.
//
// The list restarts when the members or a limit change. That ends all standing credit of this owner. The owner then
// looks through its records, and gives standing credit again when the list is complete.
//
// All times are nanoseconds of this node's clock.
package lowbalance

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/roundtrip"
)

const (
	// maxKeys bounds a list, so that the whole of it still travels in packets.
	maxKeys = 7000
	// maxKeysOfAll bounds the lists of all owners together, because each node has a copy of each.
	maxKeysOfAll = 1 << 18
	// suspension is how long a limit goes without standing credit after its keys have filled the list.
	// Its end restarts the list, which makes the other limits ask once too.
	suspension = int64(time.Minute)
	// allLimits stands for every limit in Set.suspended.
	allLimits = ""
)

// Position counts the changes of a list. A node that has heard of a position has heard of all changes up to it.
type Position uint64

// Config is what a Set needs.
type Config struct {
	Lease      int64 // how long a node may use standing credit after it has sent a sync that was answered
	Tick       int64
	RecallWait func(now int64) int64 // how long the owner waits for the answer to a recall
	Farthest   *roundtrip.Farthest
	MaxKeys    int // 0: as many as packets can carry
}

// Set is the keys of one owner that are near their limits. It is safe for concurrent use.
type Set struct {
	cfg       Config
	nodes     atomic.Int32 // members of the table
	complete  atomic.Bool
	recallDue atomic.Bool

	mu        sync.Mutex
	view      replica.ViewID
	holders   []*holder
	keys      map[uint64]entry // by hash
	log       []Change         // the last changes, up to end
	start     Position         // of the last restart
	end       Position
	suspended map[string]int64 // for each limit, until when it has no standing credit
}

// entry stands for all keys with one hash.
type entry struct {
	limit string
	added Position // a node that has heard of this position knows the key
	until int64    // when it leaves the list
}

// New returns a list that is not complete.
func New(cfg Config) *Set {
	return &Set{cfg: cfg, keys: map[uint64]entry{}, suspended: map[string]int64{}}
}

// Nodes returns the number of members. It is 0 before the first table.
func (l *Set) Nodes() int { return int(l.nodes.Load()) }

// Restart empties the list, and ends all standing credit that this owner has given.
func (l *Set) Restart() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.restart()
}

func (l *Set) restart() {
	l.complete.Store(false)
	l.keys, l.log = map[uint64]entry{}, nil
	l.end++
	l.start = l.end
}

// Complete says that the list has all keys that are near their limits.
func (l *Set) Complete() bool { return l.complete.Load() }

// Start returns the position of the last restart, and the member table of that time.
func (l *Set) Start() (Position, replica.ViewID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.start, l.view
}

// Completed says that the owner has looked through all its records since the restart at start.
func (l *Set) Completed(start Position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.complete.Store(l.start == start)
}

// Add lists a key of a limit, at least until the given time. It returns the position that holders must hear of, and
// until when the key has no standing credit.
func (l *Set) Add(now int64, limit string, hash uint64, until int64) (Position, int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e, listed := l.keys[hash]
	if !listed && len(l.keys) >= l.capacity() {
		l.overflow(now)
	}
	if end, ok := l.suspendedUntil(limit); ok {
		return l.start, end // the restart has ended the standing credit for all keys of the limit
	}
	if !listed {
		l.note(Change{Hash: hash, Low: true})
		e = entry{limit: limit, added: l.end}
	}
	e.until = max(e.until, until)
	l.keys[hash] = e
	return e.added, e.until
}

// Has says that a key is on the list.
func (l *Set) Has(hash uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, listed := l.keys[hash]
	return listed
}

// capacity is how many keys the list may have.
func (l *Set) capacity() int {
	return cmp.Or(l.cfg.MaxKeys, min(maxKeys, maxKeysOfAll/max(1, l.Nodes())))
}

// overflow suspends the limit that has most keys in the list. If no limit stands out, it suspends all.
func (l *Set) overflow(now int64) {
	counts := map[string]int{}
	for _, e := range l.keys {
		counts[e.limit]++
	}
	largest, most := allLimits, len(l.keys)/8 // a limit stands out if it has more than an eighth of the keys
	for _, limit := range slices.Sorted(maps.Keys(counts)) {
		if counts[limit] > most {
			largest, most = limit, counts[limit]
		}
	}
	l.suspended[largest] = now + suspension
	l.restart()
}

// Suspended says that a limit has no standing credit for a while, because too many keys were near their limits.
func (l *Set) Suspended(limit string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, ok := l.suspendedUntil(limit)
	return ok
}

func (l *Set) suspendedUntil(limit string) (until int64, ok bool) {
	until = max(l.suspended[limit], l.suspended[allLimits])
	return until, until != 0
}

// note appends a change to the log. A node that has missed more changes than the log keeps gets the whole list.
func (l *Set) note(c Change) {
	if len(l.log) == maxKeys {
		l.log = slices.Clone(l.log[maxKeys/2:])
	}
	l.log = append(l.log, c)
	l.end++
}

// Expire takes the keys off the list whose time is over, and ends suspensions.
func (l *Set) Expire(now int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var over []uint64
	for hash, e := range l.keys {
		if e.until <= now {
			over = append(over, hash)
		}
	}
	slices.Sort(over) // so that seeded runs repeat
	for _, hash := range over {
		delete(l.keys, hash)
		l.note(Change{Hash: hash})
	}
	for limit, until := range l.suspended {
		if until <= now {
			delete(l.suspended, limit)
			l.restart() // the list lacks the keys of that limit
		}
	}
}

// news returns what a node lacks that has heard of the position cursor.
func (l *Set) update(cursor Position) Update {
	first := l.end - Position(len(l.log))
	inLog := first <= cursor && cursor <= l.end
	if inLog {
		return Update{End: l.end, Changes: l.log[cursor-first:]}
	}
	n := Update{End: l.end, Snapshot: true}
	for _, hash := range slices.Sorted(maps.Keys(l.keys)) {
		n.Changes = append(n.Changes, Change{Hash: hash, Low: true})
	}
	return n
}
