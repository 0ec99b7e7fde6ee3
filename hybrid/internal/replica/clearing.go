package replica

import (
	"fmt"
	"strconv"
	"time"

	"github.com/jatah-io/jatah/internal/budget"
)

// ClearSpace removes the values and throttles of one space from a partition. Older copies of them may still be in a
// former backup, in a node that is cut off, or in a state file. So the partition keeps a mark for the space.
//
// A mark is a deletion: it is backed up, handed over and saved. Its key is the table of the values, and its rule is a
// generation, which grows with each clearing. Each value has the generation under which it was written as its rule.
// So a value from just before a clearing is told from one just after it, although ages are not exact.

// clearedSpaces is the table of the marks. No limit can have this name.
const clearedSpaces = "\x00cleared spaces"

// Generation returns the rule for a new record in a table of values.
func (p *Partition) Generation(table string) string {
	var mark Record
	p.markOf(table, &mark)
	return mark.Rule
}

func (p *Partition) markOf(table string, mark *Record) (found bool) {
	return p.Has(clearedSpaces) && p.Get(clearedSpaces, table, mark)
}

// Clearings counts the calls of ClearSpace for a partition. It takes no lock.
func (s *Store) Clearings(partition int) uint32 { return s.parts[partition].clearings.Load() }

// ClearSpace removes a table of values, and the throttles of the same space. The caller has locked the partition,
// and decides for it.
func (s *Store) ClearSpace(p *Partition, now int64, table string) {
	p.clearings.Add(1)
	if p.Has(table) && p.to != nil { // the backup then need not look at each record
		p.drops = append(p.drops, table)
	}
	p.Drop(table)
	s.deleteInSpace(p, table, func(*Record) bool { return true })
	if s.alone() {
		return
	}
	// The clock orders the generations of two clusters that know nothing of each other.
	last, _ := strconv.ParseInt(p.Generation(table), 16, 64) // 0 without a mark
	generation := max(last+1, now/int64(time.Millisecond))
	p.Put(&Record{Table: clearedSpaces, Key: table, Rule: fmt.Sprintf("%016x", generation),
		Updated: now, Expires: now + deletionLife, Data: []byte(Tombstone)}, true)
}

// ConfirmClearing is Confirm for the last ClearSpace of a table.
func (s *Store) ConfirmClearing(partition int, table string, done func()) {
	s.Confirm(partition, clearedSpaces, table, done)
}

// deleteInSpace deletes the values of a table and the throttles of its space, if match is true for them.
func (s *Store) deleteInSpace(p *Partition, table string, match func(*Record) bool) {
	if !p.Has(table) && !p.Has(budget.ThrottleTable) {
		return
	}
	s.cfg.Contents.Flush(p)
	p.Each(func(r *Record) {
		if budget.ClearedWith(r.Table, r.Key) == table && match(r) {
			p.Delete(r.Table, r.Key)
		}
	})
}

// putMark takes in a mark from elsewhere, and deletes what it covers.
// A sender puts a mark before all later records. So a throttle of about the same age that is here already is older.
func (s *Store) putMark(p *Partition, mark *Record) {
	if mark.Rule <= p.Generation(mark.Key) {
		return
	}
	s.deleteInSpace(p, mark.Key, func(r *Record) bool { return covers(mark, r, ageError) })
	p.Put(mark, true)
}

// clearedLater says that the space of a record from elsewhere was cleared after the record's last change.
func (p *Partition) clearedLater(r *Record) bool {
	var mark Record
	return p.markOf(budget.ClearedWith(r.Table, r.Key), &mark) && covers(&mark, r, -ageError)
}

// covers says that a record of a mark's space is older than the mark. A throttle has no generation. It counts as older
// up to throttleMargin after the mark.
func covers(mark, r *Record, throttleMargin int64) bool {
	if r.Table == budget.ThrottleTable {
		return r.Updated < mark.Updated+throttleMargin
	}
	// An owner that had lost the mark writes values of an old generation. Their age saves them.
	return r.Rule < mark.Rule && r.Updated < mark.Updated+ageError
}
