// Package replicated has the register: a last-writer-wins map, together with the messages that replicate it. It holds
// the limits, overrides and blocks that are set at run time. Package cluster chooses the nodes that exchange these
// messages.
//
// The lock order is fetching, merging, mu. The callback of [New] runs with merging held, and sometimes fetching.
package replicated

import (
	"container/heap"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/minheap"
)

// MaxValue is the maximum size of one value, in bytes.
const MaxValue = 64 << 10

// Limits of a [Register]. Each side of a network partition may fill its own copy, so a register accepts twice as many
// names and bytes from other nodes.
const (
	maxNames      = 10_000  // names that have a value
	maxName       = 128     // bytes
	maxValues     = 5 << 20 // bytes of all values
	maxTombstones = 10_000  // deletions that are remembered
	maxClock      = 1 << 56 // keeps one absurd version from exhausting the versions of all names
)

// Names that start with BulkPrefix have separate limits, so they cannot crowd out other names or their tombstones.
const (
	BulkPrefix        = "#"
	maxBulkNames      = 100_000
	maxBulkValues     = 64 << 20
	maxBulkTombstones = 100_000
)

// ExpireInterval is the granularity at which entries expire: see [Register.Expire].
const ExpireInterval = time.Minute

// ErrFull means that the register has reached its limit on names or bytes, or that a value is too large.
var ErrFull = errtext.New("jatah", "the register is full")

// Register is a last-writer-wins map that is replicated to all members. Create it with New and pass it in
// cluster.Config. It is safe for concurrent use. Values passed to it or returned by it must not be modified.
//
// Each write has a version above all that its writer has seen (Lamport, 1978). The higher version wins, and the origin
// breaks ties. A deletion is a write that leaves a tombstone. Writes may therefore be reordered and duplicated. If a
// value has two parts, the higher version wins each by itself: see [Part].
//
// As in a hybrid logical clock, a version is also at least the wall-clock time. A write thus beats an earlier one that
// its writer has not seen, such as one in the state file of a node that starts later.
//
// An entry with an expiry time expires on each node by that node's clock. It needs no tombstone, because no node
// accepts an expired entry, unless it has replaced, on any node, an entry that would outlive it.
//
// An old entry can reappear in two cases: its tombstone was evicted, or the entry that replaced it expired before the
// two were ever merged.
type Register struct {
	// Combine joins the parts of values. Set it before the first write. Without it, the last writer wins both parts.
	Combine Combiner

	changed func(names []string)
	origin  uint64 // random

	// These locks are held across waits. They are channels, because a sync.Mutex would stop a synctest bubble's clock.
	merging  chan struct{} // serializes merges and their callbacks
	fetching chan struct{} // held while a page is fetched

	mu            sync.Mutex
	clock         uint64 // the highest version seen
	regular, bulk table
	sums          [shards]uint64  // equal on nodes that have the same records in that shard
	unsaved       map[string]bool // see Unsaved; nil until its first call
}

// table holds the records that share one set of limits.
type table struct {
	maxNames, maxBytes, maxTombstones int

	records    map[string]*record
	tombstones minheap.Heap[*record] // the deletions among them, the oldest first
	bytes      int                   // of all values
}

// growth is what writes add to a table.
type growth struct{ names, bytes int }

// add counts a write. was may be nil.
func (g *growth) add(w, was *record) {
	if w.live() {
		g.names++
	}
	if was.live() {
		g.names--
	}
	g.bytes += len(w.Value)
	if was != nil {
		g.bytes -= len(was.Value)
	}
}

// checkCapacity returns ErrFull if the table would grow beyond a multiple of its limits.
func (t *table) checkCapacity(g growth, multiple int) error {
	switch {
	case g.names > 0 && len(t.records)-len(t.tombstones)+g.names > multiple*t.maxNames:
		return errtext.Errorf("%w: at most %d entries; remove some", ErrFull, multiple*t.maxNames)
	case g.bytes > 0 && t.bytes+g.bytes > multiple*t.maxBytes:
		return errtext.Errorf("%w: at most %d bytes in all; remove some", ErrFull, multiple*t.maxBytes)
	}
	return nil
}

// New returns an empty register. If changed is not nil, it is called with the names that another node has
// changed, before that node's Announce returns. It may block and may read the register. Only Apply and Fetch call it.
func New(changed func(names []string)) *Register {
	return &Register{
		changed:  changed,
		origin:   rand.Uint64(),
		merging:  make(chan struct{}, 1),
		fetching: make(chan struct{}, 1),
		regular: table{maxNames: maxNames, maxBytes: maxValues, maxTombstones: maxTombstones,
			records: map[string]*record{}},
		bulk: table{maxNames: maxBulkNames, maxBytes: maxBulkValues, maxTombstones: maxBulkTombstones,
			records: map[string]*record{}},
	}
}

func (r *Register) tableOf(name string) *table {
	if strings.HasPrefix(name, BulkPrefix) {
		return &r.bulk
	}
	return &r.regular
}

// Write sets or deletes the value of a name of 1 to 128 bytes.
type Write struct {
	Name   string
	Value  []byte
	Until  time.Time // the entry expires one to two minutes later; zero: never
	Remove bool
	Keeps  Part // the part that this write leaves as it is
}

// Change is a set of writes that have been assigned versions but are not committed yet.
type Change struct{ records []*record }

// Encode returns the writes for [Register.Restore].
func (c Change) Encode() []byte { return encodeRecords(c.records) }

// Prepare validates writes to distinct names. They take effect only on Commit, so that a node can persist them before
// other nodes see them. It returns ErrFull, or an error for an invalid name.
func (r *Register) Prepare(writes ...Write) (Change, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	clock := max(r.clock, uint64(max(0, time.Now().UnixMicro())))
	growths := map[*table]*growth{&r.regular: {}, &r.bulk: {}}
	var c Change
	for _, write := range writes {
		t := r.tableOf(write.Name)
		was := t.records[write.Name]
		w, err := r.newRecord(write, was, clock)
		if err != nil {
			return Change{}, err
		}
		growths[t].add(w, was)
		c.records = append(c.records, w)
	}
	for t, g := range growths {
		if err := t.checkCapacity(*g, 1); err != nil {
			return Change{}, err
		}
	}
	r.clock = min(clock+1, maxClock) // no other change gets this version
	return c, nil
}

// newRecord validates a local write and assigns it a version above clock. was may be nil.
func (r *Register) newRecord(write Write, was *record, clock uint64) (*record, error) {
	if write.Name == "" || len(write.Name) > maxName {
		return nil, fmt.Errorf("jatah: a name in the register has 1 to %d bytes, not %d", maxName, len(write.Name))
	}
	if len(write.Value) > MaxValue {
		return nil, errtext.Errorf("%w: a value of %d bytes, at most %d", ErrFull, len(write.Value), MaxValue)
	}
	if was != nil {
		clock = max(clock, was.Version)
	}
	if clock == math.MaxUint64 {
		return nil, errtext.Errorf("%w: the versions of %q are exhausted; use another name", ErrFull, write.Name)
	}
	w := recordOf(write, stamp{clock + 1, r.origin})
	if write.Keeps != None {
		w.Stamps = []stamp{w.stamp(), w.stamp()}
		w.Stamps[write.Keeps-Timed] = stamp{}
	}
	w.replace(was)
	return r.join(w, was), nil
}

// Commit applies a change, except to parts that have received a newer write since Prepare.
func (r *Register) Commit(c Change) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	for _, w := range c.records {
		was := r.tableOf(w.Name).records[w.Name]
		if w = r.join(w, was); w != was {
			r.store(*w, now)
		}
	}
}

// store replaces the record of a name. Called with mu held.
func (r *Register) store(w record, now time.Time) {
	w.shard = shardOf(w.Name)
	r.clock = max(r.clock, min(w.Version, maxClock))
	if was := r.tableOf(w.Name).records[w.Name]; was != nil {
		w.replace(was)
		r.drop(was)
	}
	if w.expired(now) {
		r.insert(w.tombstone())
	} else {
		r.insert(&w)
	}
}

// insert adds the record of a name that has none. w may be nil. Called with mu held.
func (r *Register) insert(w *record) {
	if w == nil {
		return
	}
	t := r.tableOf(w.Name)
	t.records[w.Name] = w
	t.bytes += len(w.Value)
	r.sums[w.shard] += w.hash()
	if w.Deleted {
		heap.Push(&t.tombstones, w)
		if len(t.tombstones) > t.maxTombstones {
			r.drop(t.tombstones[0]) // the oldest, which is the same one on all nodes
		}
	}
}

func (r *Register) drop(w *record) {
	t := r.tableOf(w.Name)
	delete(t.records, w.Name)
	delete(r.unsaved, w.Name)
	t.bytes -= len(w.Value)
	r.sums[w.shard] -= w.hash()
	if w.Deleted {
		heap.Remove(&t.tombstones, w.index)
	}
}

// Expire drops expired entries and returns their names. Call it at each wall-clock multiple of ExpireInterval, so that
// all nodes drop the same entries at the same time and anti-entropy finds nothing to repair.
func (r *Register) Expire() (names []string) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, w := range r.matching(func(w *record) bool { return w.expired(now) }) {
		r.drop(w)
		r.insert(w.tombstone())
		names = append(names, w.Name)
	}
	return names
}

// matching returns the matching records in no particular order. Called with mu held.
func (r *Register) matching(match func(*record) bool) (list []*record) {
	for _, t := range []*table{&r.regular, &r.bulk} {
		for _, w := range t.records {
			if match(w) {
				list = append(list, w)
			}
		}
	}
	return list
}

// Get returns the value of a name.
func (r *Register) Get(name string) ([]byte, bool) {
	if w := r.record(name); w.live() {
		return w.Value, true
	}
	return nil, false
}

func (r *Register) record(name string) *record {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tableOf(name).records[name]
}

// recordsOf lists the records of those names that have one.
func (r *Register) recordsOf(names []string) (list []*record) {
	for _, name := range names {
		if w := r.record(name); w != nil {
			list = append(list, w)
		}
	}
	return list
}

// Names lists the names without BulkPrefix that have a value, sorted.
func (r *Register) Names() []string { return slices.Sorted(slices.Values(r.namesIn(&r.regular))) }

// BulkNames lists the names with BulkPrefix that have a value, in no particular order.
func (r *Register) BulkNames() []string { return r.namesIn(&r.bulk) }

func (r *Register) namesIn(t *table) (names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, w := range t.records {
		if w.live() {
			names = append(names, name)
		}
	}
	return names
}

// merge stores what is newer than our records, and returns the names whose values changed. It returns ErrFull if
// it had to skip some.
func (r *Register) merge(list []record) (names []string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	for i := range list {
		if list[i].expired(now) && !list[i].Shadows {
			continue // it would erase an older record or not, depending on which of the two arrives first
		}
		t := r.tableOf(list[i].Name)
		was := t.records[list[i].Name]
		w := r.join(&list[i], was)
		if w == was {
			continue
		}
		var g growth
		g.add(w, was)
		if full := t.checkCapacity(g, 2); full != nil && !w.expired(now) {
			err = full
			continue
		}
		r.store(*w, now)
		stored := t.records[w.Name]
		if stored != nil && r.unsaved != nil {
			r.unsaved[w.Name] = true
		}
		if stored.live() || was.live() {
			names = append(names, w.Name)
		}
	}
	return names, err
}

// Encode serializes the whole register as it will be after the pending changes are committed.
func (r *Register) Encode(pending ...Change) []byte {
	r.mu.Lock()
	all := r.matching(func(*record) bool { return true })
	r.mu.Unlock()
	for _, c := range pending {
		all = append(all, c.records...) // Restore joins two records of a name
	}
	return encodeRecords(all)
}

// Unsaved serializes the records that other nodes and Restore have changed since the previous call, or returns nil.
func (r *Register) Unsaved() []byte {
	r.mu.Lock()
	names := slices.Collect(maps.Keys(r.unsaved))
	r.unsaved = map[string]bool{}
	r.mu.Unlock()
	if len(names) == 0 {
		return nil
	}
	return encodeRecords(r.recordsOf(names))
}

// Restore merges the output of Encode, Unsaved or [Change.Encode]. Malformed input changes nothing.
func (r *Register) Restore(b []byte) error {
	list, err := decodeRecords(b)
	if err == nil {
		_, err = r.merge(list)
	}
	return err
}
