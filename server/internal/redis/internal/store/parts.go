package store

import (
	"unsafe"

	"github.com/jatah-io/jatah/hybrid/kv"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

// The engine and the commands must mean the same bit.
var _ = [1]int{}[kv.HasParts-keyspace.HasParts]

// part returns a part as a key of the transaction. known says that the transaction has read it before.
func (t *tx) part(head string, part keyspace.Part) (k *key, known bool) {
	t.partKey = kv.PartKey(t.partKey[:0], t.db, head, part.Generation, part.Number)
	name := unsafe.String(unsafe.SliceData(t.partKey), len(t.partKey))
	if k = t.find(kv.PartSpace, name); k != nil {
		return k, true
	}
	return t.read(kv.PartSpace, name), false
}

func (t *tx) GetPart(head string, part keyspace.Part) []byte {
	k, _ := t.part(head, part)
	t.work += len(k.Data)
	return k.Data
}

func (t *tx) SetPart(head string, part keyspace.Part, data []byte) bool {
	k, known := t.part(head, part)
	if !known {
		t.work += len(k.Data)
	}
	if len(data) == 0 {
		t.saveForUndo(k)
		k.Clear()
		return true
	}
	if !t.reserve(k, len(data)) {
		return false
	}
	t.saveForUndo(k)
	if !k.Exists { // it may have entries that the backup is about to lose from another record
		k.Urgent = true
	}
	k.Set(0, t.keep(data), kv.PartExpires, t.Now())
	return true
}
