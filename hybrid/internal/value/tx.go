package value

import (
	"bytes"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/keyspace"
)

const (
	// fewKeys are found faster in a list than in a map.
	fewKeys = 8
	// A record outlives its older copies, or one of them could bring a deleted value back. These are the bounds on that
	// for a copy with an expiry, and for one without. Most counters begin without, so the second bound is short.
	outliveExpiring = int64(time.Hour)
	outliveLasting  = int64(30 * time.Second)
)

// tx is a keyspace.Tx. It works on copies of records, and commit stores them all or none.
type tx struct {
	owner           *Owner
	slot, partition int
	now             int64
	tenure          uint32 // see replica.Partition.Write
	moved           bool   // this node may not decide for the slot
	recalls         []Recall

	keys                []key
	index               map[string]int // of keys, if there are more than fewKeys
	undo                []key          // earlier states
	savepoint           int            // the last one, as a length of undo
	work                int
	moreKeys, moreBytes int

	arena, buffer []byte
}

// key is one key of a transaction.
type key struct {
	state
	name      string
	position  int   // in tx.keys
	saved     int   // the length of tx.undo after the key was last added to it; 0: the key is unchanged
	room      int   // bytes that the key has room for; 0: it has no record
	keepUntil int64 // see outliveExpiring
	lasting   bool  // the stored value has no expiry
	urgent    bool  // the backup should hear of the change at once
	deleted   bool  // even if it had no value here: a state file may have one
	reset     bool  // see Config.Throttled
}

var transactions = sync.Pool{New: func() any { return &tx{arena: make([]byte, 0, 4<<10)} }}

func (t *tx) free() {
	clear(t.keys)
	clear(t.undo)
	*t = tx{keys: t.keys[:0], undo: t.undo[:0], arena: t.arena[:0], buffer: t.buffer}
	transactions.Put(t)
}

// keep copies bytes for the time of the transaction.
func (t *tx) keep(b []byte) []byte {
	start := len(t.arena)
	if start+len(b) > cap(t.arena) {
		return bytes.Clone(b)
	}
	t.arena = append(t.arena, b...)
	return slices.Clip(t.arena[start:])
}

// lock locks the partition, and notes whether this node has owned it since the transaction's first read.
func (t *tx) lock() *replica.Partition {
	p, decides := t.owner.cfg.Store.Lock(t.partition, t.now)
	tenure, _ := p.Write()
	t.moved = t.moved || !decides || t.tenure != 0 && t.tenure != tenure
	t.tenure = tenure
	return p
}

// find returns a key. The pointer is good until the next call.
func (t *tx) find(name string) *key {
	for i := range min(len(t.keys), fewKeys) {
		if t.keys[i].name == name {
			return &t.keys[i]
		}
	}
	if i, ok := t.index[name]; ok {
		return &t.keys[i]
	}
	own := t.keep(unsafe.Slice(unsafe.StringData(name), len(name)))
	t.keys = append(t.keys, key{name: unsafe.String(unsafe.SliceData(own), len(own)), position: len(t.keys)})
	k := &t.keys[len(t.keys)-1]
	if k.position == fewKeys {
		t.index = map[string]int{}
	}
	if t.index != nil {
		t.index[k.name] = k.position
	}
	t.read(k)
	return k
}

func (t *tx) read(k *key) {
	p := t.lock()
	defer p.Unlock()
	var r replica.Record
	if !p.Get(Table, k.name, &r) {
		return
	}
	k.decode(&r, t.now)
	k.Data, k.room, k.lasting = t.keep(k.Data), len(r.Data), k.exists && k.Expires == 0
	k.keepUntil = min(r.Expires, t.now+outliveExpiring)
	if k.lasting {
		k.keepUntil = t.now + outliveLasting
	}
	t.writeOff(k)
}

// change must come before each change of a key.
func (t *tx) change(k *key) {
	if k.saved <= t.savepoint {
		t.undo = append(t.undo, *k)
		k.saved = len(t.undo)
	}
}

func (t *tx) Slot() int { return t.slot }

func (t *tx) Now() int64 { return t.now }

func (t *tx) Work() int { return t.work }

func (t *tx) Get(name string) (keyspace.Value, bool) {
	k := t.exact(name)
	return k.Value, k.exists
}

func (t *tx) Set(name string, v keyspace.Value) bool {
	k := t.exact(name)
	if len(name) > keyspace.MaxKey || !t.reserve(k, len(v.Data)) {
		return false
	}
	t.change(k)
	k.Value, k.exists = keyspace.Value{Kind: v.Kind, Data: t.keep(v.Data), Expires: v.Expires}, true
	if t.now >= k.goneAt(t.now) {
		k.state = state{changes: k.changes}
	}
	// Many limiters give a counter its expiry only once. If a crash lost that, the user would stay refused.
	k.urgent = k.urgent || k.lasting && v.Expires != 0
	return true
}

// reserve finds room for data of a size. A known counter always has room, so a flood of new keys does not stop it.
func (t *tx) reserve(k *key, size int) bool {
	const longestCounter = len("-9223372036854775808")
	if k.room > 0 && size <= max(k.room, longestCounter) {
		return true
	}
	keys, bytes := t.moreKeys, t.moreBytes+size-k.room
	if k.room == 0 {
		keys, bytes = keys+1, bytes+len(k.name)
	}
	if !t.owner.cfg.Room(t.partition, keys, bytes, t.now) {
		return false
	}
	t.moreKeys, t.moreBytes, k.room = keys, bytes, max(1, size)
	return true
}

func (t *tx) Delete(name string) bool {
	k := t.exact(name)
	throttled := !k.reset && t.owner.cfg.Throttled(k.name, false)
	existed := k.exists || throttled
	t.change(k)
	k.state, k.reset = state{changes: k.changes}, k.reset || throttled
	k.deleted = true
	return existed
}

func (t *tx) Savepoint() int {
	t.savepoint = len(t.undo)
	return t.savepoint
}

func (t *tx) Rollback(savepoint int) {
	for _, k := range slices.Backward(t.undo[savepoint:]) {
		t.keys[k.position] = k
	}
	t.undo, t.savepoint = slices.Delete(t.undo, savepoint, len(t.undo)), savepoint
}

// commit stores the changes. It returns false, and stores nothing, if this node may not decide.
func (t *tx) commit() bool {
	p := t.lock()
	if !t.owner.cfg.Store.Leased(t.owner.cfg.Now()) { // the program may have waited for its turn
		t.moved = true
	}
	for i := range t.keys {
		if k := &t.keys[i]; k.saved > 0 && !t.moved {
			t.write(p, k)
		}
	}
	p.Unlock()
	if t.moved {
		return false
	}
	for i := range t.keys {
		if t.keys[i].reset {
			t.owner.cfg.Throttled(t.keys[i].name, true)
		}
		if t.keys[i].urgent && t.tenure != 0 {
			t.owner.cfg.Hurry(t.partition, t.keys[i].name)
		}
	}
	return true
}

func (t *tx) write(p *replica.Partition, k *key) {
	if k.deleted {
		t.owner.cfg.Store.NoteDeletion(p, t.now, Table, k.name)
	}
	expires := k.goneAt(t.now)
	if t.tenure != 0 && expires < k.keepUntil { // other nodes have copies that live longer
		if t.owner.cfg.Crowded(t.partition) { // the record stays just long enough for the backup to get it
			k.keepUntil = min(k.keepUntil, t.now+2*t.owner.cfg.CreditTTL)
		}
		expires = max(expires, k.keepUntil)
	}
	if expires <= t.now {
		p.Delete(Table, k.name)
		return
	}
	k.changes++
	t.buffer = k.encode(t.buffer[:0], t.now)
	p.Put(&replica.Record{Table: Table, Key: k.name, Updated: t.now, Expires: expires, Data: t.buffer}, true)
}
