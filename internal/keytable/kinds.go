package keytable

import (
	"strings"
	"unique"
)

// A kind is a pair of table and rule. Entries have its number in place of the two strings.
type kind struct {
	name
	shared    unique.Handle[name] // lets all partitions share the strings
	tableHash Hash
	bytes     int
	records   int32
	older     uint32 // the number of the table's kind before this one, plus 1; 0 if there is none
}

type name struct{ table, rule string }

// kindSize is about what a kind takes in the slice and the map of a dictionary.
const kindSize = 120

// A dictionary numbers the kinds of a table.
type dictionary struct {
	all    []kind
	newest map[string]uint32 // for each table, the number of its newest kind, plus 1
}

func (d *dictionary) name(kind uint32) *name { return &d.all[kind].name }

func (d *dictionary) find(table, rule string) (kind uint32, ok bool) {
	if n := len(d.all) - 1; n >= 0 && d.all[n].records > 0 && d.all[n].name == (name{table, rule}) {
		return uint32(n), true // without the cache misses of the map
	}
	for n := d.newest[table]; n > 0; n = d.all[n-1].older {
		if d.name(n-1).rule == rule {
			return n - 1, true
		}
	}
	return 0, false
}

// add returns the number of a kind, which may be new.
func (d *dictionary) add(table, rule string) uint32 {
	if kind, ok := d.find(table, rule); ok {
		return kind
	}
	// Without the clones, the record of every caller of Put would escape to the heap.
	return d.push(unique.Make(name{strings.Clone(table), strings.Clone(rule)}))
}

func (d *dictionary) push(n unique.Handle[name]) uint32 {
	if d.newest == nil {
		d.newest = map[string]uint32{}
	}
	table := n.Value().table
	d.all = append(d.all, kind{name: n.Value(), shared: n, tableHash: HashOf(table), older: d.newest[table]})
	d.newest[table] = uint32(len(d.all))
	return uint32(len(d.all) - 1)
}

// copyFrom adds the kinds that have records in old. It returns the new number for each old one.
func (d *dictionary) copyFrom(old *dictionary) []uint32 {
	numbers := make([]uint32, len(old.all))
	for i, k := range old.all {
		if k.records > 0 {
			numbers[i] = d.push(k.shared)
		}
	}
	return numbers
}

// drop empties the kinds of a table for good, which turns their entries into holes. It returns what they had.
func (d *dictionary) drop(table string) (records, bytes int) {
	for n := d.newest[table]; n > 0; n = d.all[n-1].older {
		k := &d.all[n-1]
		records += int(k.records)
		bytes += k.bytes
		k.records, k.bytes = 0, 0
	}
	delete(d.newest, table)
	return records, bytes
}

func (d *dictionary) counts(each func(table string, n int)) {
	for table, n := range d.newest {
		records := 0
		for ; n > 0; n = d.all[n-1].older {
			records += int(d.all[n-1].records)
		}
		if records > 0 {
			each(table, records)
		}
	}
}
