package replica

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
)

// Records are replicated individually, so a crash may leave the backup with any subset of the changes. Tied records are
// replicated atomically: every message for a partition carries all of them, until the receiver has confirmed one.

// maxTiedBytes bounds the tied records of a partition, and so the size of a message.
const maxTiedBytes = 64 << 10

type recordName struct{ table, key string }

type tie struct {
	number uint64 // of the last call of Tie for the record
	bytes  int
}

// ties holds the tied records of a partition.
type ties struct {
	records map[recordName]tie
	calls   uint64 // of Tie
	bytes   int
}

// MayTie reports whether more records can be tied. If not, the receiver must confirm some first.
func (p *Partition) MayTie() bool { return p.ties.bytes < maxTiedBytes }

// Tie ties a record to the other tied records. Call it under the same lock as the change of the record.
func (p *Partition) Tie(table, key string) {
	var r Record
	if p.to == nil || !p.Get(table, key, &r) {
		return
	}
	t := &p.ties
	if t.records == nil {
		t.records = map[recordName]tie{}
	}
	name := recordName{r.Table, strings.Clone(key)}
	size := len(r.Table) + len(r.Rule) + len(key) + len(r.Data)
	t.calls++
	t.bytes += size - t.records[name].bytes
	t.records[name] = tie{number: t.calls, bytes: size}
}

// IsTied reports whether r is tied, and so awaits the confirmation of the receiver.
func (p *Partition) IsTied(r *Record) bool {
	_, tied := p.ties.records[recordName{r.Table, r.Key}]
	return tied
}

// writeTied writes all tied records, whether they fit or not, and returns their size. It adds that to the capacity:
// otherwise a key that is tied again and again would keep all other records of its partition from the backup.
func (p *Partition) writeTied(e *encoder) (bytes int) {
	if len(p.ties.records) == 0 {
		return 0
	}
	start, capacity, begun := e.Len(), e.capacity, e.begun
	e.capacity = math.MaxInt
	// Map order would make simulations nondeterministic.
	byCall := func(a, b recordName) int { return cmp.Compare(p.ties.records[a].number, p.ties.records[b].number) }
	for _, name := range slices.SortedFunc(maps.Keys(p.ties.records), byCall) {
		var r Record
		if found := p.Get(name.table, name.key, &r); found {
			e.record(&r)
		}
	}
	bytes = e.Len() - start
	e.capacity, e.begun = capacity+bytes, begun
	return bytes
}

// untie releases the records that the receiver has confirmed.
func (t *ties) untie(upTo uint64) {
	for name, x := range t.records {
		if x.number <= upTo {
			t.bytes -= x.bytes
			delete(t.records, name)
		}
	}
	if len(t.records) == 0 {
		t.records = nil
	}
}
