package replica

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/wire"
	"github.com/jatah-io/jatah/ring"
)

// A history covers only the records that an owner has seen. A node that starts late may bring others.
// So a partition also keeps its latest deletions. They are records, so they are backed up, handed over and saved.
// The key of such a record is the hash of what was deleted, and Updated is the time.

// KindDeletions is the first field of a message for Store.ReceiveDeletions.
const KindDeletions = 'X'

// The tables of deletions. No limit can have these names. They are two, so that many keys push no table out.
const deletedKeys, deletedTables = "\x00deleted keys", "\x00deleted tables"

const (
	deletionLife  = int64(366 * 24 * time.Hour)
	deletionBytes = 64 // about the memory of one
)

func isDeletion(table string) bool {
	return table == deletedKeys || table == deletedTables || table == clearedSpaces
}

func deletionKey(table, key string) string {
	if table == budget.ThrottleTable { // one deletion covers the value and the throttle of a key
		table = budget.ValueTable
	}
	return string(binary.LittleEndian.AppendUint64(nil, ring.Hash(0, table, key)))
}

// maxDeletions bounds each table of deletions in a partition. Those of all partitions get a 32nd of the budget.
func (s *Store) maxDeletions() int {
	all := min(s.cfg.Budget.MaxKeys(), s.cfg.Budget.MaxBytes()/deletionBytes, 1<<21) / 32
	return int(all) / len(s.parts)
}

// NoteDeletion keeps state files from bringing a key back. The caller has locked the partition.
func (s *Store) NoteDeletion(p *Partition, now int64, table, key string) {
	s.note(p, now, deletedKeys, deletionKey(table, key))
}

func (s *Store) note(p *Partition, now int64, table, key string) {
	if s.cfg.Saves {
		s.putDeletion(p, &Record{Table: table, Key: key, Updated: now, Expires: now + deletionLife,
			Data: []byte(Tombstone)})
	}
}

// putDeletion stores a deletion, unless the partition has a later one of the same key.
func (s *Store) putDeletion(p *Partition, r *Record) {
	if r.Table == clearedSpaces {
		s.putMark(p, r)
		return
	}
	var known Record
	most := s.maxDeletions()
	isKnown := p.Get(r.Table, r.Key, &known) && known.Updated >= r.Updated
	if isKnown || most == 0 {
		return
	}
	p.Put(r, true)
	count := 0
	p.Counts(func(table string, n int) {
		if table == r.Table {
			count = n
		}
	})
	if count > most { // a whole quarter goes, because the search reads all records
		p.keepLatest(r.Table, most-most/4)
	}
}

// keepLatest forgets all but the latest n records of a table. The backup does the same by itself.
func (p *Partition) keepLatest(table string, n int) {
	type entry struct {
		key string
		at  int64
	}
	var all []entry
	p.Each(func(r *Record) {
		if r.Table == table {
			all = append(all, entry{strings.Clone(r.Key), r.Updated})
		}
	})
	slices.SortStableFunc(all, func(a, b entry) int { return cmp.Compare(a.at, b.at) })
	for _, old := range all[:max(0, len(all)-n)] {
		p.Delete(table, old.key)
	}
}

// deletedLater says that the key or the table of a record was deleted after the record's last change.
func (p *Partition) deletedLater(r *Record) bool {
	var deletion Record
	later := func(table, key string) bool {
		found := p.Has(table) && p.Get(table, deletionKey(r.Table, key), &deletion)
		return found && deletion.Updated-ageError > r.Updated
	}
	return later(deletedKeys, r.Key) || later(deletedTables, "") || p.clearedLater(r)
}

// recordID names a record.
type recordID struct{ table, key string }

// find returns the records for which match is true, without the deletions.
func (p *Partition) find(match func(*Record) bool) map[recordID]bool {
	found := map[recordID]bool{}
	p.Each(func(r *Record) {
		if !isDeletion(r.Table) && match(r) {
			found[recordID{r.Table, strings.Clone(r.Key)}] = true
		}
	})
	return found
}

// takeDeletions stores the deletions of a copy, and says whether it has any.
func (s *Store) takeDeletions(p *Partition, c *Copy) (found bool) {
	_ = c.each(func(r *Record) { // the copy was checked when it was read
		if isDeletion(r.Table) {
			s.putDeletion(p, r)
			found = true
		}
	})
	return found
}

// applyDeletions takes in the deletions of a copy, in a store without a network. They concern only the records that
// were last changed before the time before.
func (s *Store) applyDeletions(c *Copy, before int64) {
	p, _ := s.Lock(c.partition%len(s.parts), 0)
	defer p.Unlock()
	if !s.takeDeletions(p, c) {
		return
	}
	s.cfg.Contents.Flush(p)
	for id := range p.find(func(r *Record) bool { return r.Updated < before && p.deletedLater(r) }) {
		p.Delete(id.table, id.key)
	}
}

// Deletions returns a message with the deletions of some partitions, or nil if there are none.
// It begins with the partition first. The next message begins with the partition next.
func (s *Store) Deletions(now int64, first int) (msg []byte, next int) {
	var w wire.Writer
	w.Uint(KindDeletions)
	head := w.Begin()
	w.Int(now)
	w.End(head)
	empty := w.Len()
	for next = first; next < len(s.parts) && w.Len() < bulkBytes; next++ {
		e := newUnboundedEncoder(now)
		p, _ := s.Lock(next, now)
		if p.Has(deletedKeys) || p.Has(deletedTables) {
			p.Each(func(r *Record) {
				if isDeletion(r.Table) {
					e.record(r)
				}
			})
		}
		p.Unlock()
		if e.Len() > 0 {
			c := Copy{partition: next, at: now, records: e.Bytes()}
			c.write(&w, now)
		}
	}
	if w.Len() == empty {
		return nil, next
	}
	w.Bool(false)
	return w.Bytes(), next
}

// ReceiveDeletions takes in a message of Deletions, like Receive. The store must have no network.
// The deletions concern only the records that were last changed before the time before.
func (s *Store) ReceiveDeletions(in *wire.Reader, ownTime func(int64) int64, before int64) {
	head := in.Begin()
	sent := ownTime(in.Int())
	in.End(head)
	copies := ReadCopies(in, sent, len(s.parts))
	if in.Err() != nil {
		return
	}
	for i := range copies {
		s.applyDeletions(&copies[i], before)
	}
}
