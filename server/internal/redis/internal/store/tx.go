package store

import (
	"slices"
	"sync"
	"unsafe"

	"github.com/jatah-io/jatah/hybrid/kv"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

const (
	// fewKeys are found faster in a list than in a map.
	fewKeys = 8
	// arenaBytes is enough for the keys and values of most transactions.
	arenaBytes = 4 << 10
	// longestCounter is the most digits that a counter has, with its sign.
	longestCounter = len("-9223372036854775808")
)

// tx is a keyspace.Tx. It works on copies of records, and commit stores them all or none.
type tx struct {
	records kv.Records
	db      int

	keys      []key
	index     map[keyName]int // of keys, if there are more than fewKeys
	undo      []key           // earlier states
	savepoint int             // the last one, as a length of undo
	work      int

	noFlush bool
	flushes [kv.PartSpace + 1]int // how often each database was flushed; parts go with their heads

	newKeys, newBytes int // that the transaction has reserved

	arena   []byte      // see keep
	changes []kv.Change // for commit
	partKey []byte      // see part
}

// keyName tells the keys of a transaction apart.
type keyName struct {
	db  int
	key string
}

// key is one key of a transaction.
type key struct {
	kv.Change
	position    int  // in tx.keys
	saved       int  // the length of tx.undo after the key was last added to it; 0: the key is unchanged
	capacity    int  // bytes reserved for the key; 0 if it has no record
	flushes     int  // of its database, when the key got its state
	existed     bool // the stored value exists
	hadNoExpiry bool // the stored value exists, and has no expiry
}

var transactions = sync.Pool{New: func() any { return &tx{arena: make([]byte, 0, arenaBytes)} }}

func (t *tx) free() {
	clear(t.keys)
	clear(t.undo)
	clear(t.changes)
	*t = tx{records: t.records, keys: t.keys[:0], undo: t.undo[:0], arena: t.arena[:0], changes: t.changes[:0]}
	transactions.Put(t)
}

// spare returns the free part of the arena, as an empty slice.
func (t *tx) spare() []byte { return t.arena[len(t.arena):] }

// claim reserves the part of the arena that b takes. b is the result of an append to spare.
func (t *tx) claim(b []byte) []byte {
	if inArena := len(b) <= cap(t.spare()); inArena {
		t.arena = t.arena[:len(t.arena)+len(b)]
	}
	return slices.Clip(b)
}

// keep copies bytes for the time of the transaction. The copy is in the arena if it fits there.
func (t *tx) keep(b []byte) []byte { return t.claim(append(t.spare(), b...)) }

func (t *tx) keepString(s string) string {
	b := t.claim(append(t.spare(), s...))
	return unsafe.String(unsafe.SliceData(b), len(b))
}

// use returns a key, and counts its value as work. The pointer is good until the next call.
func (t *tx) use(name string) *key {
	k := t.find(t.db, name)
	if k == nil {
		k = t.read(t.db, name)
	}
	t.applyFlush(k)
	t.work += len(k.Data)
	return k
}

// find returns a key that the transaction has read, or nil.
func (t *tx) find(space int, name string) *key {
	for i := range min(len(t.keys), fewKeys) {
		if t.keys[i].Key == name && t.keys[i].Space == space {
			return &t.keys[i]
		}
	}
	if i, ok := t.index[keyName{space, name}]; ok {
		return &t.keys[i]
	}
	return nil
}

// read adds a key to the transaction, with a copy of its record.
func (t *tx) read(space int, name string) *key {
	t.keys = append(t.keys, key{position: len(t.keys)})
	k := &t.keys[len(t.keys)-1]
	k.Space = space
	k.Key = t.keepString(name)
	if k.position == fewKeys {
		t.index = map[keyName]int{}
	}
	if t.index != nil {
		t.index[keyName{space, k.Key}] = k.position
	}
	k.Record, k.capacity = t.records.Read(k.Space, k.Key, t.spare())
	k.Data = t.claim(k.Data)
	k.existed = k.Exists
	k.hadNoExpiry = k.Exists && k.Expires == 0
	return k
}

// saveForUndo must come before each change of a key.
func (t *tx) saveForUndo(k *key) {
	if k.saved <= t.savepoint {
		t.undo = append(t.undo, *k)
		k.saved = len(t.undo)
	}
}

func (t *tx) DB() int { return t.db }

func (t *tx) Select(db int) { t.db = db }

func (t *tx) Now() int64 { return t.records.Now() }

func (t *tx) Work() int { return t.work }

func (t *tx) Get(name string) (keyspace.Value, bool) {
	k := t.use(name)
	return keyspace.Value{Kind: k.Tag, Data: k.Data, Expires: k.Expires}, k.Exists
}

func (t *tx) Set(name string, v keyspace.Value) bool {
	k := t.use(name)
	if len(name) > keyspace.MaxKey {
		return false
	}
	if !t.reserve(k, len(v.Data)) {
		return false
	}
	t.saveForUndo(k)
	k.Set(v.Kind, t.keep(v.Data), v.Expires, t.Now())
	// Many limiters give a counter its expiry only once. If a crash lost that, the user would stay denied.
	if k.hadNoExpiry && v.Expires != 0 {
		k.Urgent = true
	}
	return true
}

// reserve reserves memory for data of a size. An existing counter always fits, so a flood of new keys cannot stop it.
func (t *tx) reserve(k *key, size int) bool {
	isNew := k.capacity == 0
	if !isNew && size <= max(k.capacity, longestCounter) {
		return true
	}
	newKeys := t.newKeys
	newBytes := t.newBytes + size - k.capacity
	if isNew {
		newKeys++
		newBytes += len(k.Key)
	}
	if !t.records.Fits(newKeys, newBytes) {
		return false
	}
	t.newKeys = newKeys
	t.newBytes = newBytes
	k.capacity = max(1, size)
	return true
}

func (t *tx) Delete(name string) bool {
	k := t.use(name)
	existed := k.Exists
	t.saveForUndo(k)
	k.Clear()
	return existed
}

func (t *tx) Savepoint() int {
	t.savepoint = len(t.undo)
	return t.savepoint
}

func (t *tx) Rollback(savepoint int) {
	for _, k := range slices.Backward(t.undo[savepoint:]) {
		if k.position == undoesFlush {
			t.flushes[k.Space]--
		} else {
			t.keys[k.position] = k
		}
	}
	t.undo = slices.Delete(t.undo, savepoint, len(t.undo))
	t.savepoint = savepoint
}

// commit stores the changes. It returns false, and stores nothing, if this node may not decide.
func (t *tx) commit() bool {
	for i := range t.keys {
		if k := &t.keys[i]; t.changed(k) {
			t.changes = append(t.changes, k.Change)
		}
	}
	t.clearFlushed()
	return t.records.Commit(t.changes)
}
