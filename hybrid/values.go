package hybrid

import (
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/kv"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/ring"
)

// ErrNoHandler says that the owner of a slot has not called Values.Serve.
var ErrNoHandler = errors.New("jatah: the owner of the key has no handler for values")

// MaxCallBytes bounds the request of a Call, and its reply.
const MaxCallBytes = 2 << 20

// Spaces is the number of spaces of values. The same key names another value in each of them.
const Spaces = kv.Spaces

// CursorBits is how many bits a cursor of Records.Scan has if the values are spread.
const CursorBits = kv.HashBits

type (
	// Records gives one operation the values of one slot.
	Records = kv.Records
	// Record is the state of one key: opaque bytes with an expiry.
	Record = kv.Record
	// Change is the new state of one key, for Records.Commit.
	Change = kv.Change
)

// A large value is a head and some parts, which live as long as the head.
const (
	// HasParts is the bit of Record.Tag that marks a head. The Data of a head begins with its generation, in 8 bytes of
	// little-endian order.
	HasParts = kv.HasParts
	// PartSpace is the space of all parts. PartKey gives its keys.
	PartSpace = kv.PartSpace
	// PartExpires is the Record.Expires that a part must have.
	PartExpires = kv.PartExpires
)

// PartKey appends the key of a part to b. space and key name the head. The part lies in the slot of its head.
func PartKey(b []byte, space int, key string, generation uint64, number uint32) []byte {
	return kv.PartKey(b, space, key, generation, number)
}

// Values runs opaque operations at the owners of their keys, against records of opaque bytes.
// The engine backs these records up, hands them off and saves them like the keys of limits, with or without a Handler.
//
// By default all keys are in slot 0, so one member owns them. With Config.SpreadValues, ring.Slot names a key's slot.
// A Call brings a request to the owner of a slot.
// The Handler of that node then carries the request out. Values is safe for concurrent use.
type Values struct {
	e         *Engine
	records   kv.Config
	handler   atomic.Pointer[Handler]      // nil before Serve
	save      atomic.Pointer[func() error] // nil without a state file
	servedAt  int64                        // when Serve was called
	throttles throttles

	backupGroups    atomic.Pointer[[]*backupGroup] // by partition; nil before the first member table
	throttlesFullAt atomic.Int64                   // when a new key of a throttle last found no room
}

// Handler carries out a request at the owner of a slot, and appends its answer to reply. It may run concurrently.
//
// A handler calls Values.Begin, reads only keys of its slot, and returns the result of Records.Commit.
// Without committed, the engine discards the answer and repeats the request, perhaps on another node.
// So a handler must have no effect but through its commit.
type Handler func(slot int, request, reply []byte) (answer []byte, committed bool)

// Values returns the engine's values.
func (e *Engine) Values() *Values { return &e.values }

func (v *Values) init(e *Engine) {
	v.e = e
	v.records = kv.Config{
		Store:         e.owner.Store,
		Now:           e.Now,
		Lease:         e.cfg.ttl(),
		PartitionOf:   v.partitionOfKey,
		HasRoom:       v.hasRoom,
		Crowded:       v.crowded,
		Committed:     e.markActive,
		BackUpNow:     v.backUpNow,
		ThrottleInUse: v.throttleInUse,
		ResetThrottle: v.resetThrottle,
		Cleared:       v.announceClear,
		Save:          v.saveClear,
	}
}

// Serve names the handler for the slots of this node. Call it once, on every member.
func (v *Values) Serve(h Handler) {
	v.servedAt = v.e.Now()
	v.handler.Store(&h)
}

// SaveWith names the function that writes the node's state file. Records.AwaitClear calls it, perhaps concurrently.
func (v *Values) SaveWith(save func() error) { v.save.Store(&save) }

// saveClear is kv.Config.Save. Spread values are cleared one partition at a time, which would take too many writes.
func (v *Values) saveClear() error {
	save := v.save.Load()
	if save == nil || v.Spread() {
		return nil
	}
	return (*save)()
}

// Begin prepares r for one operation on the keys of a slot. r may have served an earlier operation.
func (v *Values) Begin(r *Records, slot int) {
	count := kv.Partitions
	if v.Spread() {
		count = 1
	}
	kv.Begin(r, &v.records, v.partitionOf(slot), count)
}

// Spread says that the values lie on all members, by their slots. Otherwise all keys count as keys of slot 0.
func (v *Values) Spread() bool { return v.e.cfg.SpreadValues }

// Groups returns one slot of each group of keys that Records.Scan, Count and Clear cover at once.
// Unless the values are spread, there is one group.
func (v *Values) Groups() (slots []int) {
	if !v.Spread() {
		return []int{0}
	}
	for slot := range ring.Slots {
		if slot == 0 || v.partitionOf(slot) != v.partitionOf(slot-1) {
			slots = append(slots, slot)
		}
	}
	return slots
}

// partitions returns the range of the partitions in which values and throttles lie.
func (v *Values) partitions() (first, count int) {
	if v.Spread() {
		return 0, v.e.cfg.Ring.Partitions
	}
	return v.e.cfg.Ring.Partitions, kv.Partitions
}

// partitionOf returns the first partition with keys of a slot. Its owner has all keys of that slot.
func (v *Values) partitionOf(slot int) int {
	if v.Spread() {
		return ring.SlotPartition(slot, v.e.cfg.Ring.Partitions)
	}
	return v.e.cfg.Ring.Partitions
}

// partitionOfKey returns the partition of a key's value and throttle.
func (v *Values) partitionOfKey(key string) int {
	if v.Spread() {
		return v.partitionOf(ring.Slot(key))
	}
	cfg := &v.e.cfg.Ring
	return cfg.Partitions + int(ring.Hash(cfg.Seed, "", key)%kv.Partitions)
}

// handle lets this node's handler carry out a request. The answer counts only if the status is OK.
func (v *Values) handle(slot int, request, reply []byte) ([]byte, owner.Status) {
	h := v.handler.Load()
	if h == nil {
		return nil, owner.Denied
	}
	answer, committed := (*h)(slot, request, reply)
	if !committed {
		return nil, owner.Retry
	}
	return answer, owner.OK
}

// backUpNow is kv.Config.BackUpNow. It does nothing while the backup lags behind.
func (v *Values) backUpNow(partition int, table, key string) {
	e := v.e
	if e.owner.Store.Lag(partition, e.Now()) < e.replyTimeout() {
		e.owner.Store.Confirm(partition, table, strings.Clone(key), func() {})
		e.loops.wake()
	}
}

// WaitForStart lets a take wait like a Call while the node joins its cluster. Until then a take has no fallback.
func (v *Values) WaitForStart() {
	m := v.e.members
	if m.Started() {
		return
	}
	select {
	case <-m.Ready():
	case <-time.After(time.Duration(v.servedAt + v.e.forwarder.FailoverTimeout() - v.e.Now())):
	}
}

// Owners returns the name of the owner of each partition with values, for ring.SlotPartition.
// It returns nil until the node has a member table.
func (v *Values) Owners() []string {
	var names []string
	first, count := v.partitions()
	for _, o := range v.e.members.Routes().Owners[first : first+count] {
		if o == nil {
			return nil
		}
		names = append(names, o.Name)
	}
	return names
}

// Len returns the number of values that this node owns. Deleted and expired ones count until their eviction.
func (v *Values) Len() int {
	records := map[string]int{}
	v.e.owner.Store.Count(records)
	sum := 0
	for space := range Spaces {
		sum += records[kv.TableOf(space)]
	}
	return sum
}
