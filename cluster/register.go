package cluster

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/errtext"
	"github.com/jatah-io/jatah/internal/wire"
)

// Bounds of a [Register]. The two sides of a partition may each fill theirs, so a register takes twice MaxNames and
// maxValues from other nodes. Even then all of it fits into one message.
const (
	MaxValue      = 64 << 10 // bytes of one value
	MaxNames      = 10_000   // names that have a value
	maxName       = 128      // bytes
	maxValues     = 5 << 20  // bytes of all values
	maxTombstones = 10_000   // removals that are remembered
	maxClock      = 1 << 56  // keeps one absurd version from using up the versions of all names
)

// shards is the number of parts that two registers compare. Their sums fit into the smallest packet.
const shards = 64

// ErrFull means that the register has no room for another name, or for so large a value.
var ErrFull = errtext.New("jatah", "the register is full")

// Register is a small map from names to values that all members share. Make it with NewRegister and give it to
// Config.Register. It is safe for concurrent use. Values that it takes or returns must not be changed.
//
// Each write has a version above all that its writer has seen (Lamport, 1978). The higher version wins, and then the
// higher origin. A removal is a write too. So writes may arrive in any order, and twice.
//
// A version is also at least the time of day, as in a hybrid logical clock. So a write wins over an earlier one that
// its writer has not seen, such as one in the state file of a node that starts later.
type Register struct {
	changed func(names []string)
	origin  uint64 // random

	mu         sync.Mutex
	clock      uint64 // the highest version seen
	records    map[string]*record
	tombstones []*record      // the removals among them, oldest first
	bytes      int            // of all values
	sums       [shards]uint64 // equal on nodes that have the same records in that shard
}

// record is the last write of a name, in memory, in messages and on disk. It never changes.
type record struct {
	Name            string
	Version, Origin uint64
	Gone            bool
	Value           []byte
}

func (w *record) live() bool { return w != nil && !w.Gone }

func (w *record) valid() bool {
	return w.Name != "" && len(w.Name) <= maxName && w.Version > 0 && len(w.Value) <= MaxValue
}

func (w *record) compare(o *record) int {
	return cmp.Or(cmp.Compare(w.Version, o.Version), cmp.Compare(w.Origin, o.Origin), cmp.Compare(w.Name, o.Name))
}

func (w *record) shard() uint64 { return mix(uint64(crc32.ChecksumIEEE([]byte(w.Name)))) % shards }
func (w *record) hash() uint64  { return mix(mix(w.Version) ^ w.Origin) }

// NewRegister makes an empty register. changed may be nil. It gets the names that other nodes have changed, before
// their Announce returns. It may take its time, and may read the register. Put, Delete and Restore do not call it.
func NewRegister(changed func(names []string)) *Register {
	return &Register{changed: changed, origin: rand.Uint64(), records: map[string]*record{}}
}

// Put gives a value to a name of 1 to 128 bytes. The same value again is no write.
// The error is ErrFull, or says what is wrong with the name.
func (r *Register) Put(name string, value []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if was := r.records[name]; was.live() && bytes.Equal(was.Value, value) {
		return nil
	}
	return r.write(&record{Name: name, Value: value})
}

// Delete removes a name, and says whether it had a value.
func (r *Register) Delete(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.records[name].live() {
		return false
	}
	return r.write(&record{Name: name, Gone: true}) == nil
}

// write stores a record of this node. Called with mu held.
func (r *Register) write(w *record) error {
	if err := r.prepare(w); err != nil {
		return err
	}
	return r.store(w, MaxNames, maxValues)
}

// prepare checks a new record of this node, and gives it a version. Called with mu held.
func (r *Register) prepare(w *record) error {
	if w.Name == "" || len(w.Name) > maxName {
		return fmt.Errorf("jatah: a name in the register has 1 to %d bytes, not %d", maxName, len(w.Name))
	}
	if len(w.Value) > MaxValue {
		return errtext.Errorf("%w: a value of %d bytes, at most %d", ErrFull, len(w.Value), MaxValue)
	}
	clock := max(r.clock, uint64(max(0, time.Now().UnixMilli())))
	if was := r.records[w.Name]; was != nil {
		clock = max(clock, was.Version)
	}
	if clock == math.MaxUint64 {
		return errtext.Errorf("%w: the versions of %q are used up; give it another name", ErrFull, w.Name)
	}
	w.Version = clock + 1
	w.Origin = r.origin
	return nil
}

// checkRoom returns ErrFull if a record would make the register exceed the bounds. Called with mu held.
func (r *Register) checkRoom(w *record, names, size int) error {
	was := r.records[w.Name]
	addsName := w.live() && !was.live()
	growth := len(w.Value)
	if was != nil {
		growth -= len(was.Value)
	}
	switch {
	case addsName && len(r.records)-len(r.tombstones) >= names:
		return errtext.Errorf("%w: %d names; remove some", ErrFull, names)
	case growth > 0 && r.bytes+growth > size:
		return errtext.Errorf("%w: %d bytes in all; remove some", ErrFull, size)
	}
	return nil
}

// store replaces the record of a name, unless the register would grow beyond the bounds. Called with mu held.
func (r *Register) store(w *record, names, size int) error {
	if err := r.checkRoom(w, names, size); err != nil {
		return err
	}
	if was := r.records[w.Name]; was != nil {
		r.drop(was)
	}
	r.records[w.Name] = w
	r.clock = max(r.clock, min(w.Version, maxClock))
	r.bytes += len(w.Value)
	r.sums[w.shard()] += w.hash()
	if w.Gone {
		i, _ := slices.BinarySearchFunc(r.tombstones, w, (*record).compare)
		r.tombstones = slices.Insert(r.tombstones, i, w)
		if len(r.tombstones) > maxTombstones {
			r.drop(r.tombstones[0]) // the same one on all nodes
		}
	}
	return nil
}

func (r *Register) drop(w *record) {
	delete(r.records, w.Name)
	r.bytes -= len(w.Value)
	r.sums[w.shard()] -= w.hash()
	if i, ok := slices.BinarySearchFunc(r.tombstones, w, (*record).compare); ok {
		r.tombstones = slices.Delete(r.tombstones, i, i+1)
	}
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
	return r.records[name]
}

// Names lists the names that have a value, sorted.
func (r *Register) Names() (names []string) {
	for _, w := range r.differing(nil) {
		if w.live() {
			names = append(names, w.Name)
		}
	}
	slices.Sort(names)
	return names
}

func (r *Register) digest() [shards]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sums
}

// differing lists the records of all shards whose sums differ from the given ones. Without sums it lists all records.
func (r *Register) differing(sums []uint64) (list []*record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Equal(sums, r.sums[:]) {
		return nil
	}
	for _, w := range r.records {
		if len(sums) != shards || sums[w.shard()] != r.sums[w.shard()] {
			list = append(list, w)
		}
	}
	return list
}

// merge reads an encoded list of records and keeps those that are newer. It returns the names whose values have
// changed. A malformed list changes nothing. ErrFull means that some records found no room.
func (r *Register) merge(b []byte) (names []string, err error) {
	var list []record
	if err := wire.Unmarshal(b, &list); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(list, func(w record) bool { return !w.valid() }); i >= 0 {
		return nil, fmt.Errorf("%w: record %d of the register", wire.ErrMalformed, i)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, w := range list {
		was := r.records[w.Name]
		if was != nil && w.compare(was) <= 0 {
			continue
		}
		if full := r.store(&w, 2*MaxNames, 2*maxValues); full != nil {
			err = full
		} else if w.live() || was.live() {
			names = append(names, w.Name)
		}
	}
	return names, err
}

// Encode returns the whole register for a file. The file is written after each change, and wire.Marshal would be too
// slow for that.
func (r *Register) Encode() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.encode()
}

// Preview encodes the register as if Put had been called, or returns its error. A nil value stands for Delete.
// It changes nothing, so a node can save a change before other nodes hear of it.
func (r *Register) Preview(name string, value []byte) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	w := &record{Name: name, Value: value, Gone: value == nil}
	if err := cmp.Or(r.prepare(w), r.checkRoom(w, MaxNames, maxValues)); err != nil {
		return nil, err
	}
	return r.encode(w), nil // Restore keeps the newer one of two records
}

// encode writes all records, and the extra ones. Called with mu held.
func (r *Register) encode(extra ...*record) []byte {
	all := slices.AppendSeq(slices.Grow(extra, len(r.records)), maps.Values(r.records))
	var out wire.Writer
	out.Grow(r.bytes + 48*len(r.records))
	out.Array(len(all))
	for _, w := range all {
		out.Array(5) // the fields of a record
		out.String(w.Name)
		out.Uint(w.Version)
		out.Uint(w.Origin)
		out.Bool(w.Gone)
		out.Blob(w.Value)
	}
	return out.Bytes()
}

// Restore merges what Encode returned. Bytes that cannot be read change nothing.
func (r *Register) Restore(b []byte) error {
	_, err := r.merge(b)
	return err
}
