package replica

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
)

// A partition is closed while its new owner waits for the handoff. Meanwhile the owner fetches the records of requested
// keys from the former owner, one by one, and decides only for those keys. The changes that it makes to them are the
// early changes, and the backup gets no other records until the partition opens.
//
// This file tracks the early changes. Every message for the partition carries all of them, until the backup has
// confirmed one such message.

// maxEarlyBytes bounds the unconfirmed early changes of a partition, and so the size of a message.
const maxEarlyBytes = 64 << 10

type recordName struct{ table, key string }

type earlyChange struct {
	number uint64 // the number of the record's last change; the early changes of a partition are numbered from 1
	bytes  int
}

// earlyChanges holds the early changes of a partition that the backup has not confirmed yet.
type earlyChanges struct {
	records map[recordName]earlyChange
	last    uint64 // the number of the last change
	bytes   int
}

// full reports whether the backup must confirm some changes before the owner makes more.
func (c *earlyChanges) full() bool { return c.bytes >= maxEarlyBytes }

func (c *earlyChanges) has(r *Record) bool {
	_, found := c.records[recordName{r.Table, r.Key}]
	return found
}

// confirm forgets the changes up to the given number, which the backup has stored.
func (c *earlyChanges) confirm(upTo uint64) {
	for name, change := range c.records {
		if change.number <= upTo {
			c.bytes -= change.bytes
			delete(c.records, name)
		}
	}
	if len(c.records) == 0 {
		c.records = nil
	}
}

// NoteEarlyChange notes that the owner has changed a record of a closed partition, so that the next message takes the
// record to the backup. Call it under the same lock as the change of the record.
func (p *Partition) NoteEarlyChange(table, key string) {
	var r Record
	if p.to == nil || !p.Get(table, key, &r) {
		return
	}
	c := &p.early
	if c.records == nil {
		c.records = map[recordName]earlyChange{}
	}
	name := recordName{r.Table, strings.Clone(key)}
	size := len(r.Table) + len(r.Meter) + len(key) + len(r.Data)
	c.last++
	c.bytes += size - c.records[name].bytes
	c.records[name] = earlyChange{number: c.last, bytes: size}
}

// writeEarlyChanges writes the records of all early changes, whether they fit or not, and returns their size. They take
// no room from other records, because the capacity of the message grows by that size. Otherwise a key that changes
// again and again could fill every message, and keep all other records of its partition from the backup.
func (p *Partition) writeEarlyChanges(e *encoder) (bytes int) {
	changes := p.early.records
	if len(changes) == 0 {
		return 0
	}
	start, capacity, begun := e.Len(), e.capacity, e.begun
	e.capacity = math.MaxInt
	// Map order would make simulations nondeterministic.
	byNumber := func(a, b recordName) int { return cmp.Compare(changes[a].number, changes[b].number) }
	for _, name := range slices.SortedFunc(maps.Keys(changes), byNumber) {
		var r Record
		if found := p.Get(name.table, name.key, &r); found {
			e.record(&r)
		}
	}
	bytes = e.Len() - start
	e.capacity, e.begun = capacity+bytes, begun
	return bytes
}
