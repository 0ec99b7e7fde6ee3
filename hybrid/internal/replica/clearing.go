package replica

import (
	"fmt"
	"strconv"
	"time"
)

// ClearSpaces removes the values of a space from a partition. Stale replicas may survive in a former backup, an
// isolated node or a state file, so the partition keeps a mark that says when the space was cleared.
//
// A mark is a record, so it is replicated, handed off and saved like any other. Its key is the table of the values, and
// its rule is a generation that grows with each clearing. The rule of a value is the generation in which it was
// written. That tells a value written just before a clearing from one written just after it, which inexact ages cannot.

// clearedSpaces is the table of the marks. No limit can have this name.
const clearedSpaces = "\x00cleared spaces"

// markLife is how long a partition keeps a mark.
const markLife = int64(366 * 24 * time.Hour)

// Generation returns the rule for a new record in a table of values.
func (p *Partition) Generation(table string) string {
	var mark Record
	p.markOf(table, &mark)
	return mark.Rule
}

func (p *Partition) markOf(table string, mark *Record) (found bool) {
	return p.Has(clearedSpaces) && p.Get(clearedSpaces, table, mark)
}

// ClearSpaces removes tables of values. The caller has locked the partition and decides for it.
func (s *Store) ClearSpaces(p *Partition, now int64, tables []string) {
	for _, table := range tables {
		// Tell the backup to drop the whole table, or the mark would make it examine each record.
		if p.Has(table) && p.to != nil {
			p.drops = append(p.drops, table)
		}
		p.Drop(table)
	}
	if s.alone() {
		return
	}
	for _, table := range tables {
		// The clock orders the generations of two clusters that know nothing of each other.
		last, _ := strconv.ParseInt(p.Generation(table), 16, 64) // 0 without a mark
		generation := max(last+1, now/int64(time.Millisecond))
		p.Put(&Record{Table: clearedSpaces, Key: table, Rule: fmt.Sprintf("%016x", generation),
			Updated: now, Expires: now + markLife, Data: []byte(Tombstone)}, true)
	}
}

// ConfirmClearing is Confirm for the last ClearSpaces of a table.
func (s *Store) ConfirmClearing(partition int, table string, done func()) {
	s.Confirm(partition, clearedSpaces, table, done)
}

func (s *Store) deleteIf(p *Partition, match func(*Record) bool) {
	s.cfg.Contents.Flush(p)
	p.Each(func(r *Record) {
		if match(r) {
			p.Delete(r.Table, r.Key)
		}
	})
}

// putMark stores an incoming mark, and deletes the records that it covers.
func (s *Store) putMark(p *Partition, mark *Record) {
	if mark.Rule <= p.Generation(mark.Key) {
		return
	}
	if p.Has(mark.Key) {
		s.deleteIf(p, func(r *Record) bool {
			return r.Table == mark.Key && covers(mark, r)
		})
	}
	p.Put(mark, true)
}

// takeMarks stores the marks of a snapshot. Call it before storing the snapshot's other records.
func (s *Store) takeMarks(p *Partition, snap *Snapshot) {
	_ = snap.each(func(r *Record) { // validated when it was read
		if r.Table == clearedSpaces {
			s.putMark(p, r)
		}
	})
}

// clearedLater reports whether the space of an incoming record was cleared after the record's last change.
func (p *Partition) clearedLater(r *Record) bool {
	var mark Record
	return p.markOf(r.Table, &mark) && covers(&mark, r)
}

// covers reports whether a record in a mark's space is older than the mark.
func covers(mark, r *Record) bool {
	// An owner that has lost the mark writes new values with an old generation, so check the age too.
	return r.Rule < mark.Rule && r.Updated < mark.Updated+AgeError
}
