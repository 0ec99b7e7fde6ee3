package store

import (
	"strings"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

// These turn the effort of Scan and Size into keyspace.Tx.Work.
const (
	workPerRecord  = 4
	workPerKeyByte = 4 // the caller matches the key against a pattern
)

// undoesFlush is the position of an entry in tx.undo that stands for a Flush.
const undoesFlush = -1

// Flush only counts. A key notices at its next use that it is gone, and commit tells the engine.
func (t *tx) Flush(db int) bool {
	if t.noFlush {
		return false
	}
	t.flushes[db]++
	entry := key{position: undoesFlush}
	entry.Space = db
	t.undo = append(t.undo, entry)
	return true
}

// flushed says that the database of a key was flushed after the key had got its state.
func (t *tx) flushed(k *key) bool { return k.flushes != t.flushes[k.Space] }

// applyFlush empties a key if its database was flushed.
func (t *tx) applyFlush(k *key) {
	if t.flushed(k) {
		t.saveForUndo(k)
		k.Clear()
		k.flushes = t.flushes[k.Space]
	}
}

// changed says that commit will store the key.
func (t *tx) changed(k *key) bool { return k.saved > 0 && !t.flushed(k) }

// changedKeys yields the keys of the selected database that differ from their records.
func (t *tx) changedKeys(yield func(*key) bool) {
	t.work += workPerRecord * len(t.keys)
	for i := range t.keys {
		k := &t.keys[i]
		if k.Space == t.db && t.changed(k) && !yield(k) {
			return
		}
	}
}

func (t *tx) Size() (n int) {
	seesRecords := t.flushes[t.db] == 0
	if seesRecords {
		before := t.records.LookedAt
		n = t.records.Count(t.db)
		t.work += workPerRecord * (t.records.LookedAt - before)
	}
	for k := range t.changedKeys {
		if seesRecords && k.existed {
			n--
		}
		if k.Exists {
			n++
		}
	}
	return n
}

func (t *tx) Scan(cursor uint64, count int, visit func(key string, kind byte)) (next uint64) {
	show := func(name string, kind byte) {
		t.work += workPerKeyByte * (len(name) + 1)
		visit(name, kind)
	}
	if t.flushes[t.db] == 0 {
		before := t.records.LookedAt
		next = t.records.Scan(t.db, cursor, count, func(name string, kind byte) {
			if k := t.find(t.db, name); k == nil || !t.changed(k) {
				show(name, kind)
			}
		})
		t.work += workPerRecord * (t.records.LookedAt - before)
	}
	for k := range t.changedKeys {
		at := t.records.CursorOf(k.Key)
		beforeNext := next == 0 || at < next
		if k.Exists && at >= cursor && beforeNext {
			show(strings.Clone(k.Key), k.Tag)
		}
	}
	return next
}

// clearFlushed lets the commit clear the databases that were flushed.
func (t *tx) clearFlushed() {
	for db := range keyspace.Databases {
		if t.flushes[db] > 0 {
			t.records.Clear(db)
		}
	}
}
