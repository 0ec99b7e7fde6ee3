package replica

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/jatah-io/jatah/internal/budget"
)

// ClearSpaces removes the values and throttles of a space from a partition. Older copies of them may still be in a
// former backup, in a node that is cut off, or in a state file. So the partition keeps a mark for the space.
//
// A mark is a record, so it is backed up, handed over and saved. Its key is the table of the values, and its rule is a
// generation, which grows with each clearing. Each value has the generation under which it was written as its rule.
// So a value from just before a clearing is told from one just after it, although ages are not exact.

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

// Clearings counts the calls of ClearSpaces for a partition. It takes no lock.
func (s *Store) Clearings(partition int) uint32 { return s.parts[partition].clearings.Load() }

// ClearSpaces removes tables of values, and the throttles of the same spaces. The caller has locked the partition,
// and decides for it. It goes through the records once at most, however many tables there are.
func (s *Store) ClearSpaces(p *Partition, now int64, tables []string) {
	p.clearings.Add(1)
	for _, table := range tables {
		if p.Has(table) && p.to != nil { // the backup then need not look at each record
			p.drops = append(p.drops, table)
		}
		p.Drop(table)
	}
	if p.Has(budget.ThrottleTable) {
		s.deleteIf(p, func(r *Record) bool {
			return r.Table == budget.ThrottleTable && slices.Contains(tables, budget.ClearedWith(r.Table, r.Key))
		})
	}
	if s.alone() {
		return
	}
	for _, table := range tables {
		p.markCleared(now, table)
	}
}

func (p *Partition) markCleared(now int64, table string) {
	// The clock orders the generations of two clusters that know nothing of each other.
	last, _ := strconv.ParseInt(p.Generation(table), 16, 64) // 0 without a mark
	generation := max(last+1, now/int64(time.Millisecond))
	p.Put(&Record{Table: clearedSpaces, Key: table, Rule: fmt.Sprintf("%016x", generation),
		Updated: now, Expires: now + markLife, Data: []byte(Tombstone)}, true)
}

// ConfirmClearing is Confirm for the last ClearSpaces of a table.
func (s *Store) ConfirmClearing(partition int, table string, done func()) {
	s.Confirm(partition, clearedSpaces, table, done)
}

// deleteIf deletes the records for which match is true.
func (s *Store) deleteIf(p *Partition, match func(*Record) bool) {
	s.cfg.Contents.Flush(p)
	p.Each(func(r *Record) {
		if match(r) {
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
	if p.Has(mark.Key) || p.Has(budget.ThrottleTable) {
		s.deleteIf(p, func(r *Record) bool {
			return budget.ClearedWith(r.Table, r.Key) == mark.Key && covers(mark, r, ageError)
		})
	}
	p.Put(mark, true)
}

// takeMarks stores the marks of a copy. Call it before the other records of the copy are stored.
func (s *Store) takeMarks(p *Partition, c *Snapshot) {
	_ = c.each(func(r *Record) { // the copy was checked when it was read
		if r.Table == clearedSpaces {
			s.putMark(p, r)
		}
	})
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
