package command

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

const (
	// inlineBytes bounds the entries that lie in the value itself.
	inlineBytes = 4 << 10
	// leastPageLimit is the size of a full page in a short sequence.
	leastPageLimit = inlineBytes
	// sparseBytes is the average size of pages that are worth joining.
	sparseBytes = leastPageLimit / 8
	// maxPagedBytes bounds all entries. A transaction may then read both sequences, as a repair does.
	maxPagedBytes = 12 << 20
)

var errPagedSize = fmt.Sprintf("ERR the value would be larger than %d bytes: trim it, or spread it over several keys",
	maxPagedBytes)

// paged is a list or a sorted set while one command works on it.
//
// A short one is inline: Value.Data has the entries, as for a hash. A long one has keyspace.HasParts. Each page is
// then a part of the value, and Value.Data is the head:
//
//	generation (8 bytes), the last part number that was used (4), the number of pages of ranks (4),
//	a row for each page of ranks, a row for each page of names
//
// Numbers are in little-endian order. Head and pages reach the backup one by one: see repair.go.
type paged struct {
	c      *call
	kind   byte
	stored keyspace.Value

	ranks sequence // all entries in their order
	names sequence // the entries of a long sorted set once more, by the hashes of their names

	generation uint64   // of the parts; 0 if the value is inline
	lastPart   uint32   // no page has a higher number
	dropped    []uint32 // the parts of pages that have become empty
}

const headSize, rowSize = 16, 24

// row is what the head says about a page.
type row struct {
	firstKey     float64 // the sort key of the first entry
	part         uint32  // 0 until the page is stored
	checksum     uint32
	count, bytes int
}

func (r *row) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, math.Float64bits(r.firstKey))
	b = binary.LittleEndian.AppendUint32(b, r.part)
	b = binary.LittleEndian.AppendUint32(b, r.checksum)
	b = binary.LittleEndian.AppendUint32(b, uint32(r.count))
	return binary.LittleEndian.AppendUint32(b, uint32(r.bytes))
}

// readRows adds a page for each row. It returns false if a row cannot be right.
func (q *sequence) readRows(rows []byte) bool {
	for b := range slices.Chunk(rows, rowSize) {
		r := row{
			firstKey: math.Float64frombits(binary.LittleEndian.Uint64(b)),
			part:     binary.LittleEndian.Uint32(b[8:]),
			checksum: binary.LittleEndian.Uint32(b[12:]),
			count:    int(binary.LittleEndian.Uint32(b[16:])),
			bytes:    int(binary.LittleEndian.Uint32(b[20:])),
		}
		if r.count <= 0 || r.count > r.bytes || r.bytes > maxPagedBytes-q.bytes {
			return false
		}
		q.pages = append(q.pages, page{row: r})
		q.count += r.count
		q.bytes += r.bytes
	}
	return true
}

// open reads the key's list or sorted set, but none of its parts. A missing key is empty.
func (c *call) open(kind byte) *paged {
	s := &c.paged
	s.c = c
	s.kind = kind
	s.stored, _ = c.get(kind)
	s.clear()
	if s.stored.Kind&keyspace.HasParts == 0 {
		s.setInline(c.decodeOrFail(kind, s.stored.Data), len(s.stored.Data))
	} else if !s.readHead(s.stored.Data) {
		c.fail(errDamaged)
		s.clear()
	}
	return s
}

// clear forgets all entries, and the parts that had them.
func (s *paged) clear() {
	s.ranks.reset(s, noKey)
	if s.kind == sortedSet {
		s.ranks.sortKey = scoreKey
	}
	s.names.reset(s, hashKey)
	s.generation = 0
	s.lastPart = 0
	s.dropped = s.dropped[:0]
}

// release lets go of the pages that a command has read.
func (s *paged) release() {
	clear(s.ranks.pages)
	clear(s.names.pages)
	s.ranks.pages = s.ranks.pages[:0]
	s.names.pages = s.names.pages[:0]
}

func (s *paged) setInline(entries []entry, bytes int) {
	if len(entries) > 0 {
		s.ranks.pages = append(s.ranks.pages, page{})
		s.ranks.setEntries(0, entries, bytes)
	}
}

func (s *paged) readHead(head []byte) (ok bool) {
	if len(head) < headSize || (len(head)-headSize)%rowSize != 0 {
		return false
	}
	s.generation = binary.LittleEndian.Uint64(head)
	s.lastPart = binary.LittleEndian.Uint32(head[8:])
	rows := head[headSize:]
	cut := min(uint64(binary.LittleEndian.Uint32(head[12:]))*rowSize, uint64(len(rows)))
	return s.ranks.readRows(rows[:cut]) && s.names.readRows(rows[cut:])
}

func (s *paged) part(number uint32) keyspace.Part {
	return keyspace.Part{Generation: s.generation, Number: number}
}

// read returns the entries of a page. intact says that they are those that the row describes.
func (s *paged) read(r row) (entries []entry, intact bool) {
	data := s.c.tx.GetPart(s.c.key, s.part(r.part))
	entries, ok := s.c.decode(s.kind, data)
	return entries, ok && len(entries) == r.count && crc32.ChecksumIEEE(data) == r.checksum
}

// readOrFail always returns as many entries as the row says.
func (s *paged) readOrFail(r row) []entry {
	if !s.c.failed() {
		if entries, intact := s.read(r); intact {
			return entries
		}
		s.c.fail(errTorn)
	}
	return slices.Repeat([]entry{{value: make([]byte, scoreSize)}}, r.count)
}

// store writes what the command has changed, and keeps the expiry. Without entries the key is deleted.
func (s *paged) store() {
	c := s.c
	switch {
	case c.failIf(s.ranks.bytes > maxPagedBytes, errPagedSize):
	case s.ranks.count == 0:
		if len(s.stored.Data) > 0 {
			c.delete()
		}
	case s.generation != 0:
		s.storePages()
		s.compact()
	case s.ranks.bytes <= max(inlineBytes, len(s.stored.Data)): // earlier versions have stored more inline
		s.storeInline()
	default:
		s.rewrite(s.ranks.slice(0, s.ranks.count))
	}
}

func (s *paged) storeInline() {
	data := s.c.scratch[:0]
	for i := range s.ranks.pages {
		data = appendEntries(data, s.ranks.pages[i].entries)
	}
	s.storeValue(s.kind, data)
}

func (s *paged) storeValue(kind byte, data []byte) {
	s.c.scratch = data
	if kind != s.stored.Kind || !bytes.Equal(data, s.stored.Data) { // or else the backup needs no update
		s.c.set(keyspace.Value{Kind: kind, Data: data, Expires: s.stored.Expires})
	}
}

// rewrite replaces all entries. New pages have a new generation, so the old parts go away by themselves.
func (s *paged) rewrite(entries []entry) {
	s.clear()
	s.ranks.fill(entries)
	switch {
	case s.c.failIf(s.ranks.bytes > maxPagedBytes, errPagedSize):
	case len(entries) == 0:
		s.c.delete()
	case s.ranks.bytes <= inlineBytes:
		s.storeInline()
	default:
		if s.kind == sortedSet {
			s.indexNames()
		}
		s.generation = rand.Uint64() | 1
		s.storePages()
	}
}

func (s *paged) storePages() {
	for _, part := range s.dropped {
		if part != 0 {
			s.c.setPart(s.part(part), nil)
		}
	}
	s.storeChanged(s.ranks.pages)
	s.storeChanged(s.names.pages)

	head := binary.LittleEndian.AppendUint64(s.c.scratch[:0], s.generation)
	head = binary.LittleEndian.AppendUint32(head, s.lastPart)
	head = binary.LittleEndian.AppendUint32(head, uint32(len(s.ranks.pages)))
	for _, pages := range [...][]page{s.ranks.pages, s.names.pages} {
		for i := range pages {
			head = pages[i].append(head)
		}
	}
	s.storeValue(s.kind|keyspace.HasParts, head)
}

func (s *paged) storeChanged(pages []page) {
	for i := range pages {
		p := &pages[i]
		if !p.changed {
			continue
		}
		if p.part == 0 {
			s.lastPart++
			p.part = s.lastPart
		}
		s.c.scratch = appendEntries(s.c.scratch[:0], p.entries)
		p.checksum = crc32.ChecksumIEEE(s.c.scratch)
		s.c.setPart(s.part(p.part), s.c.scratch)
	}
}

// compact makes new pages if most entries have gone, or if the part numbers run out.
// It leaves that to a later command if the memory is full.
func (s *paged) compact() {
	c := s.c
	sparse := s.ranks.bytes < sparseBytes*max(len(s.ranks.pages), len(s.names.pages))
	needed := sparse || s.lastPart > math.MaxInt32
	if !needed || c.failed() {
		return
	}
	savepoint := c.tx.Savepoint()
	s.rewrite(s.ranks.slice(0, s.ranks.count))
	if c.err == ErrMemory {
		c.tx.Rollback(savepoint)
		c.err = ""
	}
}

// indexNames fills the sequence of names, which must be empty.
func (s *paged) indexNames() {
	entries := s.ranks.slice(0, s.ranks.count)
	slices.SortFunc(entries, compareNames)
	s.names.fill(entries)
}

func compareNames(a, b entry) int {
	if order := cmp.Compare(hashKey(a), hashKey(b)); order != 0 {
		return order
	}
	return bytes.Compare(a.name, b.name)
}

func (s *paged) hasNames() bool {
	return s.kind == sortedSet && (s.generation != 0 || len(s.names.pages) > 0)
}

// member finds a member of a sorted set.
func (s *paged) member(name []byte) (e entry, found bool) {
	if !s.hasNames() && s.ranks.bytes > inlineBytes { // a command with many arguments must not take quadratic time
		s.indexNames()
	}
	if s.hasNames() {
		at, found := s.names.find(entry{name: name}, compareNames)
		if found {
			e = s.names.at(at)
		}
		return e, found
	}
	for i := range s.ranks.pages {
		for _, e := range s.ranks.entries(i) {
			if bytes.Equal(e.name, name) {
				return e, true
			}
		}
	}
	return entry{}, false
}

// addMember adds a member that the sorted set does not have.
func (s *paged) addMember(e entry) {
	at, _ := s.ranks.find(e, compareMembers)
	s.ranks.insert(at, e)
	if s.hasNames() {
		at, _ = s.names.find(e, compareNames)
		s.names.insert(at, e)
	}
}

// removeMember removes what member has found.
func (s *paged) removeMember(e entry) {
	s.removeFrom(&s.ranks, e, compareMembers)
	if s.hasNames() {
		s.removeFrom(&s.names, e, compareNames)
	}
}

func (s *paged) removeFrom(q *sequence, e entry, compare func(a, b entry) int) {
	at, found := q.find(e, compare)
	if !s.c.failIf(!found, errDamaged) {
		q.remove(at, 1)
	}
}

// removeRanks removes the entries with the ranks from to to-1.
func (s *paged) removeRanks(from, to int) {
	if to-from == s.ranks.count {
		s.clear()
		return
	}
	if s.hasNames() {
		for _, e := range s.ranks.slice(from, to) {
			s.removeFrom(&s.names, e, compareNames)
		}
	}
	s.ranks.remove(s.ranks.placeOf(from), to-from)
}

// pop takes up to count entries from one end, and stores the rest.
func (s *paged) pop(count int64, dir direction) []entry {
	n := int(min(count, int64(s.ranks.count)))
	from, to := dir.ranks(0, n, s.ranks.count)
	taken := s.ranks.slice(from, to)
	if dir == fromEnd {
		slices.Reverse(taken)
	}
	s.removeRanks(from, to)
	s.store()
	return taken
}

// rename moves a value with parts to another key. It copies all entries, because parts lie with their key.
func (s *paged) rename(key string) {
	entries := s.ranks.slice(0, s.ranks.count)
	s.c.delete()
	s.c.key = key
	s.rewrite(entries)
}

// LLEN or ZCARD key
func length(kind byte) func(*call) {
	return func(c *call) { c.replyCount(c.open(kind).ranks.count) }
}
