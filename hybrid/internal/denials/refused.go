// Package denials remembers which keys a node has refused in the last day, in bounded memory.
//
// A full memory forgets where the crowd is. It picks the limit that takes most bytes, and there the hour that takes
// most bytes. In that hour it forgets the keys with one refusal first, and the oldest first. So a flood of keys
// displaces itself, and spares other limits, other hours, and keys that were refused repeatedly.
package denials

import (
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/internal/budget"
)

// Keep is the least time for which a key stays after its last refusal, if there is room. It goes within the next hour.
const Keep = 24 * time.Hour

const (
	shards = 8
	// The bytes of an entry without its strings, of a group, and of an hour. They include the slots in maps and slices.
	entryBytes, groupBytes, hourBytes = 432, 128, 64
	// maxBatch is how many entries go after one search for the largest group.
	maxBatch = 16
)

// Cause says why a request was refused.
type Cause uint8

// The causes.
const (
	ByAmounts  Cause = iota // the key had too little left
	ByCost                  // the cost can never pass
	ByParent                // a parent had too little left
	ByFallback              // the owner was silent
	ByBlock                 // the key was blocked
)

// Refusals are the refusals of one key under one limit. Times are in ns since 1970.
// Nodes send this struct to each other, so add new fields at its end.
type Refusals struct {
	Limit, Key  string
	DryRun      bool        // the requests have passed all the same; such refusals are counted apart
	Quota       quota.Quota // of the last refusal
	Cause       Cause       // of the last refusal
	Count       int64
	First, Last int64
}

// Add merges more refusals of the same key into r.
func (r *Refusals) Add(more *Refusals) {
	r.Count += more.Count
	r.First = min(r.First, more.First)
	if more.Last >= r.Last {
		r.Last = more.Last
		r.Quota = more.Quota
		r.Cause = more.Cause
	}
}

// Gap says that refusals up to a time may be forgotten for lack of room.
type Gap struct {
	Group string // "": any group
	Until int64
}

// Memory has the refusals of one node. It is safe for concurrent use.
type Memory struct {
	seed   maphash.Seed
	shards [shards]shard
}

type shard struct {
	mu      sync.Mutex
	budget  *budget.Budget
	bytes   int64
	entries map[entryID]*entry
	groups  map[string]*group
	gap     int64 // as group.gap, for the groups that are gone
}

type entryID struct {
	limit, key string
	dryRun     bool
}

type entry struct {
	Refusals
	group      *group
	hour       *hour
	prev, next *entry
}

// group has the entries of one limit.
type group struct {
	name  string
	bytes int64
	hours []*hour
	gap   int64 // the latest refusal that was forgotten for lack of room
}

// hour has the entries of a group whose last refusal was in the same hour.
type hour struct {
	number         int64 // since 1970
	bytes          int64
	once, repeated queue
}

// New returns an empty memory that takes its bytes from b.
func New(b *budget.Budget) *Memory {
	m := &Memory{seed: maphash.MakeSeed()}
	for i := range m.shards {
		m.shards[i].budget = b
	}
	return m
}

// Note adds refusals. The limits of one group share their room. Note copies the key.
func (m *Memory) Note(groupName string, r *Refusals) {
	s := &m.shards[maphash.String(m.seed, r.Key)%shards]
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[entryID{r.Limit, r.Key, r.DryRun}]
	if e == nil {
		s.insert(groupName, r)
		return
	}
	staysInPlace := e.Count > 1 && hourOf(r.Last) <= e.hour.number
	if staysInPlace {
		e.Add(r)
		return
	}
	s.unlink(e)
	e.Add(r)
	s.link(e)
}

func hourOf(at int64) int64 { return at / int64(time.Hour) }

func (r *Refusals) bytes() int64 { return entryBytes + int64(len(r.Limit)+len(r.Key)) }

func (s *shard) insert(groupName string, r *Refusals) {
	for s.bytes+r.bytes()+groupBytes+hourBytes > s.budget.ForRefusals()/shards {
		if len(s.entries) == 0 {
			s.gap = max(s.gap, r.Last)
			return
		}
		s.evict()
	}
	if s.entries == nil {
		s.entries = map[entryID]*entry{}
		s.groups = map[string]*group{}
	}
	g := s.groups[groupName]
	if g == nil {
		g = &group{name: groupName}
		s.groups[groupName] = g
		s.charge(g, groupBytes)
	}
	e := &entry{Refusals: *r, group: g}
	e.Key = strings.Clone(r.Key)
	s.entries[entryID{e.Limit, e.Key, e.DryRun}] = e
	s.charge(g, e.bytes())
	s.link(e)
}

// charge counts n bytes. It does not ask the budget, or a flood of records would displace all refusals.
func (s *shard) charge(g *group, n int64) {
	g.bytes += n
	s.bytes += n
	s.budget.Add(budget.Refusals, n)
}

// link puts an entry into the hour of its last refusal.
func (s *shard) link(e *entry) {
	g := e.group
	number := hourOf(e.Last)
	i := slices.IndexFunc(g.hours, func(h *hour) bool { return h.number == number })
	if i < 0 {
		i = len(g.hours)
		g.hours = append(g.hours, &hour{number: number})
		s.charge(g, hourBytes)
	}
	e.hour = g.hours[i]
	e.hour.bytes += e.bytes()
	e.queue().push(e)
}

// unlink takes an entry out of its hour. An empty hour goes too.
func (s *shard) unlink(e *entry) {
	g := e.group
	e.queue().remove(e)
	e.hour.bytes -= e.bytes()
	if e.hour.bytes == 0 {
		g.hours = slices.DeleteFunc(g.hours, func(h *hour) bool { return h == e.hour })
		s.charge(g, -hourBytes)
	}
}

// remove forgets an entry. An empty group goes too.
func (s *shard) remove(e *entry) {
	g := e.group
	s.unlink(e)
	s.charge(g, -e.bytes())
	delete(s.entries, entryID{e.Limit, e.Key, e.DryRun})
	if len(g.hours) == 0 {
		s.gap = max(s.gap, g.gap)
		s.charge(g, -groupBytes)
		delete(s.groups, g.name)
	}
}

// evict forgets some entries of the largest group. The shard must not be empty.
func (s *shard) evict() {
	var largest *group
	for _, g := range s.groups {
		if largest == nil || g.bytes > largest.bytes {
			largest = g
		}
	}
	batch := min(maxBatch, 1+largest.bytes/(maxBatch*entryBytes))
	for ; batch > 0 && len(largest.hours) > 0; batch-- {
		fullest := slices.MaxFunc(largest.hours, func(a, b *hour) int { return int(a.bytes - b.bytes) })
		e := fullest.nextToGo()
		largest.gap = max(largest.gap, e.Last)
		s.remove(e)
	}
}

// nextToGo returns the entry that is missed least. Keys with one refusal keep a quarter of the places, or a new key
// would be forgotten before its second refusal.
func (h *hour) nextToGo() *entry {
	if 3*h.once.len > h.repeated.len {
		return h.once.first
	}
	return h.repeated.first
}

// Expire forgets the keys whose last refusal is older than Keep.
func (m *Memory) Expire(now int64) {
	oldest := hourOf(now - int64(Keep))
	m.eachShard(func(s *shard) {
		for _, g := range s.groups {
			for _, h := range slices.Clone(g.hours) {
				for h.number < oldest && h.bytes > 0 {
					s.remove(h.nextToGo())
				}
			}
		}
		if len(s.entries) == 0 { // a map never shrinks
			s.entries, s.groups = nil, nil
		}
	})
}

// Find returns the refusals that match, and all gaps, in no order. A group may have several gaps.
// match runs under a lock, and must not keep its argument.
func (m *Memory) Find(match func(*Refusals) bool) (found []Refusals, gaps []Gap) {
	m.eachShard(func(s *shard) {
		for _, e := range s.entries {
			if match(&e.Refusals) {
				found = append(found, e.Refusals)
			}
		}
		if s.gap != 0 {
			gaps = append(gaps, Gap{Until: s.gap})
		}
		for _, g := range s.groups {
			if g.gap != 0 {
				gaps = append(gaps, Gap{Group: g.name, Until: g.gap})
			}
		}
	})
	return found, gaps
}

func (m *Memory) eachShard(do func(*shard)) {
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		do(s)
		s.mu.Unlock()
	}
}

// queue is a linked list of entries, in the order of their arrival.
type queue struct {
	first, last *entry
	len         int
}

func (e *entry) queue() *queue {
	if e.Count > 1 {
		return &e.hour.repeated
	}
	return &e.hour.once
}

func (q *queue) push(e *entry) {
	e.prev, e.next = q.last, nil
	if q.last == nil {
		q.first = e
	} else {
		q.last.next = e
	}
	q.last = e
	q.len++
}

func (q *queue) remove(e *entry) {
	if e.prev == nil {
		q.first = e.next
	} else {
		e.prev.next = e.next
	}
	if e.next == nil {
		q.last = e.prev
	} else {
		e.next.prev = e.prev
	}
	q.len--
}
