package command

import (
	"hash/crc32"
	"math"
	"slices"
	"sort"
)

// sequence is entries in an order, cut into pages. It reads a page only when a command needs an entry of that page.
//
// No page is empty. After an error, a page that cannot be read has placeholders, so that the command can go on.
type sequence struct {
	owner   *paged
	sortKey func(entry) float64 // it never falls from one entry to the next; a list has 0
	pages   []page
	count   int // of all entries
	bytes   int // of all entries
}

// page is a run of entries. Its row in the directory is enough to count entries, and to find the page of an entry.
type page struct {
	row
	entries []entry // nil until they are read
	changed bool
}

// place is the position of an entry in a sequence, or the end of a page.
type place struct{ page, offset int }

func scoreKey(e entry) float64 { return decodeScore(e.value) }

// hashKey is stored, so it must not change. Names with the same hash cost only a few more reads.
func hashKey(e entry) float64 { return float64(crc32.ChecksumIEEE(e.name)) }

func noKey(entry) float64 { return 0 }

// anyKey lets search read the first entry of each page that it looks at.
var anyKey = math.NaN()

func (q *sequence) reset(owner *paged, sortKey func(entry) float64) {
	*q = sequence{owner: owner, sortKey: sortKey, pages: q.pages[:0]}
}

// pageLimit is the size at which a page is full, in bytes. It grows with the directory.
// So both a page and the directory grow with the square root of the number of entries.
func (q *sequence) pageLimit() int { return max(leastPageLimit, 16*len(q.pages)) }

func (q *sequence) entries(i int) []entry {
	p := &q.pages[i]
	if p.entries == nil {
		p.entries = q.owner.readOrFail(p.row)
	}
	return p.entries
}

// setEntries replaces the entries of a page. They take so many bytes.
func (q *sequence) setEntries(i int, entries []entry, bytes int) {
	p := &q.pages[i]
	q.count += len(entries) - p.count
	q.bytes += bytes - p.bytes
	p.entries = entries
	p.count = len(entries)
	p.bytes = bytes
	p.changed = true
	if len(entries) > 0 {
		p.firstKey = q.sortKey(entries[0])
	}
}

func (q *sequence) addPage(i int, entries []entry) {
	q.pages = slices.Insert(q.pages, i, page{})
	q.setEntries(i, slices.Clip(entries), sizeOf(entries...))
}

// fill makes new pages for the entries. The sequence must be empty.
func (q *sequence) fill(entries []entry) {
	start, bytes := 0, 0
	for i, e := range entries {
		if i > start && bytes+sizeOf(e) > q.pageLimit() {
			q.addPage(len(q.pages), entries[start:i])
			start, bytes = i, 0
		}
		bytes += sizeOf(e)
	}
	if start < len(entries) {
		q.addPage(len(q.pages), entries[start:])
	}
}

// placeOf returns the place of a rank from 0 to count.
func (q *sequence) placeOf(rank int) place {
	i := 0
	for ; i < len(q.pages)-1 && rank >= q.pages[i].count; i++ {
		rank -= q.pages[i].count
	}
	return place{i, rank}
}

func (q *sequence) rankOf(at place) int {
	rank := at.offset
	for i := range at.page {
		rank += q.pages[i].count
	}
	return rank
}

// search returns the place after the last entry that is not above a boundary.
// Entries with a sort key greater than key must be above, and those with a smaller one must not be.
func (q *sequence) search(key float64, isAbove boundary) place {
	i := sort.Search(len(q.pages), func(i int) bool {
		if first := q.pages[i].firstKey; first > key || first < key {
			return first > key
		}
		return isAbove(q.entries(i)[0])
	})
	if i == 0 {
		return place{}
	}
	entries := q.entries(i - 1)
	return place{i - 1, sort.Search(len(entries), func(j int) bool { return isAbove(entries[j]) })}
}

// find returns the place of the entry that compares equal to e, or else the place at which e belongs.
func (q *sequence) find(e entry, compare func(a, b entry) int) (at place, found bool) {
	at = q.search(q.sortKey(e), func(other entry) bool { return compare(other, e) > 0 })
	if at.offset == 0 {
		return at, false
	}
	if before := (place{at.page, at.offset - 1}); compare(q.at(before), e) == 0 {
		return before, true
	}
	return at, false
}

func (q *sequence) at(at place) entry { return q.entries(at.page)[at.offset] }

// slice returns a copy of the entries with the ranks from to to-1.
func (q *sequence) slice(from, to int) []entry {
	entries := q.owner.c.newEntries(to - from)
	for at := q.placeOf(from); len(entries) < to-from; at = (place{page: at.page + 1}) {
		rest := q.entries(at.page)[at.offset:]
		entries = append(entries, rest[:min(len(rest), to-from-len(entries))]...)
	}
	return entries
}

func (q *sequence) end() place {
	if len(q.pages) == 0 {
		return place{}
	}
	last := len(q.pages) - 1
	return place{last, q.pages[last].count}
}

// insert adds an entry. At either end of the sequence it moves no entry to another page, which repair relies on.
func (q *sequence) insert(at place, e entry) {
	needsPage := len(q.pages) == 0 || q.pages[at.page].bytes+sizeOf(e) > q.pageLimit()
	switch {
	case needsPage && at == place{}:
		q.addPage(0, []entry{e})
	case needsPage && at == q.end():
		q.addPage(len(q.pages), []entry{e})
	default:
		entries := slices.Insert(q.entries(at.page), at.offset, e)
		q.setEntries(at.page, entries, q.pages[at.page].bytes+sizeOf(e))
		q.split(at.page)
	}
}

// split halves a page until its pieces are small enough.
func (q *sequence) split(i int) {
	p := q.pages[i]
	if p.count == 1 || p.bytes <= q.pageLimit() {
		return
	}
	left, right := slices.Clip(p.entries[:p.count/2]), p.entries[p.count/2:]
	q.setEntries(i, left, sizeOf(left...))
	q.addPage(i+1, right)
	q.split(i + 1)
	q.split(i)
}

func (q *sequence) replace(at place, e entry) {
	entries := q.entries(at.page)
	growth := sizeOf(e) - sizeOf(entries[at.offset])
	entries[at.offset] = e
	q.setEntries(at.page, entries, q.pages[at.page].bytes+growth)
}

// remove takes n entries out, from a place on. It reads only the pages that keep some entries.
func (q *sequence) remove(at place, n int) {
	emptied := false
	for i, offset := at.page, at.offset; n > 0; i, offset = i+1, 0 {
		taken := min(n, q.pages[i].count-offset)
		n -= taken
		if taken == q.pages[i].count {
			q.setEntries(i, nil, 0)
			emptied = true
			continue
		}
		entries := q.entries(i)
		bytes := q.pages[i].bytes - sizeOf(entries[offset:][:taken]...)
		q.setEntries(i, slices.Delete(entries, offset, offset+taken), bytes)
	}
	if emptied {
		q.dropEmptyPages()
	}
}

func (q *sequence) dropEmptyPages() {
	kept := 0
	for i := range q.pages {
		p := &q.pages[i]
		if p.count == 0 {
			q.owner.dropped = append(q.owner.dropped, p.part)
			continue
		}
		if kept < i {
			q.pages[kept] = *p
		}
		kept++
	}
	q.pages = q.pages[:kept]
}

// span turns an inclusive range of positions into the bounds of a slice. Negative positions count from the end.
func (q *sequence) span(first, last int64) (from, to int) {
	first = max(q.position(first), 0)
	last = min(q.position(last), int64(q.count-1))
	if first > last {
		return 0, 0
	}
	return int(first), int(last) + 1
}

// position counts a negative i from the end.
func (q *sequence) position(i int64) int64 {
	if i < 0 {
		return i + int64(q.count)
	}
	return i
}
