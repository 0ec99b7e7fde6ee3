package stats

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// Retention is how long a History keeps a key after its last denial, unless it is full. It may keep it an hour longer.
const Retention = 24 * time.Hour

const (
	shards = 8
	// The sizes of an entry without its strings, a group and an hour, including their slots in maps and slices.
	entryBytes, groupBytes, hourBytes = 448, 128, 64
	// evictBatch bounds the entries that are evicted after one search for the largest group.
	evictBatch = 16
)

// Cause says why a request was denied.
type Cause uint8

// The causes.
const (
	ByQuota    Cause = iota // the key had too few tokens
	ByCost                  // the cost exceeds the burst
	ByParent                // a parent had too few tokens
	ByFallback              // the owner was unresponsive
	ByBlock                 // the key was blocked
	ByBan                   // a rule had banned the key
	ByDeadline              // a queue would have delayed the request for longer than its caller waits
)

// Denials sums up the denials of one key under one limit. Times are Unix nanoseconds.
//
// Count has the denials that a node has given to its callers, and is lost if that node is killed. So a forwarded denial
// is also counted at both ends, as Issued by the owner and as Received by the node that forwarded it. Summed over all
// nodes, the two cancel out, except for the denials of nodes that are gone. For example, if the owner has issued 8, and
// the living nodes have received 5, then 3 are missing from their counts. An owner thus needs only one entry for a key,
// however many nodes forward it.
//
// Nodes send this struct to each other, so add new fields at its end.
type Denials struct {
	Limit, Key  string
	DryRun      bool     // the requests were admitted anyway; such denials have their own entry
	Quota       quota.ID // of the last denial
	Cause       Cause    // of the last denial
	Count       int64
	First, Last clock.Instant
	Cost        int64 // of the last denial whose cost is known, or 0

	Issued, Received int64
}

// Orphaned returns the denials that an owner has issued, and that are missing from Count. d must be the sum of all
// nodes.
func (d *Denials) Orphaned() int64 { return max(0, d.Issued-d.Received) }

// repeated reports whether the key was denied more than once.
func (d *Denials) repeated() bool { return max(d.Count, d.Issued, d.Received) > 1 }

// Add merges more denials of the same key into d.
func (d *Denials) Add(more *Denials) {
	d.Count += more.Count
	d.Issued += more.Issued
	d.Received += more.Received
	d.First = min(d.First, more.First)
	if more.Last >= d.Last {
		d.Last = more.Last
		d.Quota = more.Quota
		d.Cause = more.Cause
		d.Cost = cmp.Or(more.Cost, d.Cost)
	}
	d.Cost = cmp.Or(d.Cost, more.Cost)
}

// A Gap says that denials up to a time may have been evicted.
type Gap struct {
	Group string // "": any group
	Until clock.Instant
}

// History records which keys a node has denied in the last day, in bounded memory. It is safe for concurrent use.
//
// When it is full, it evicts from the limit that takes the most memory, and within that limit from the largest hour.
// There it evicts keys with a single denial before others, oldest first. A flood of keys therefore displaces itself,
// and spares other limits, other hours, and keys that were denied repeatedly.
type History struct {
	seed   maphash.Seed
	shards [shards]shard

	expiredAt clock.Instant // only Expire uses it
}

type shard struct {
	mu      sync.Mutex // guards the shard, with its groups, hours and entries
	budget  *budget.Budget
	bytes   int64
	entries map[entryID]*entry
	groups  map[string]*group
	gap     clock.Instant // like group.gap, for groups that no longer exist
}

type entryID struct {
	limit, key string
	dryRun     bool
}

type entry struct {
	Denials
	group      *group
	hour       *hour
	prev, next *entry
}

// group has the entries of one limit.
type group struct {
	name  string
	bytes int64
	hours []*hour
	gap   clock.Instant // the time of the latest denial that was evicted
}

// hour has the entries of a group whose last denial was in the same hour.
type hour struct {
	number         int64 // since 1970
	bytes          int64
	once, repeated queue
}

func (h *History) init(b *budget.Budget) {
	h.seed = maphash.MakeSeed()
	for i := range h.shards {
		h.shards[i].budget = b
	}
}

// Add records denials, and copies their key. For eviction, the limits of one group count as one.
func (h *History) Add(groupName string, d *Denials) {
	s := &h.shards[maphash.String(h.seed, d.Key)%shards]
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[entryID{d.Limit, d.Key, d.DryRun}]
	if e == nil {
		s.insert(groupName, d)
		return
	}
	staysInPlace := e.repeated() && hourOf(d.Last) <= e.hour.number
	if staysInPlace {
		e.Add(d)
		return
	}
	s.unlink(e)
	e.Add(d)
	s.link(e)
}

func hourOf(at clock.Instant) int64 { return at.Periods(time.Hour) }

func (d *Denials) bytes() int64 { return entryBytes + int64(len(d.Limit)+len(d.Key)) }

func (s *shard) insert(groupName string, d *Denials) {
	for s.bytes+d.bytes()+groupBytes+hourBytes > s.budget.ForDenials()/shards {
		if len(s.entries) == 0 {
			s.gap = max(s.gap, d.Last)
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
	e := &entry{Denials: *d, group: g}
	e.Key = strings.Clone(d.Key)
	s.entries[entryID{e.Limit, e.Key, e.DryRun}] = e
	s.charge(g, e.bytes())
	s.link(e)
}

// charge accounts for n bytes even if the budget is exhausted. Otherwise a flood of records would displace all denials.
func (s *shard) charge(g *group, n int64) {
	g.bytes += n
	s.bytes += n
	s.budget.Add(budget.Denials, n)
}

// link puts an entry into the hour of its last denial.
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

// unlink takes an entry out of its hour. It drops the hour if that is then empty.
func (s *shard) unlink(e *entry) {
	g := e.group
	e.queue().remove(e)
	e.hour.bytes -= e.bytes()
	if e.hour.bytes == 0 {
		g.hours = slices.DeleteFunc(g.hours, func(h *hour) bool { return h == e.hour })
		s.charge(g, -hourBytes)
	}
}

// remove deletes an entry, and its group if that is then empty.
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

// evict removes some entries of the largest group. The shard must not be empty.
func (s *shard) evict() {
	var largest *group
	for _, g := range s.groups {
		if largest == nil || g.bytes > largest.bytes {
			largest = g
		}
	}
	batch := min(evictBatch, 1+largest.bytes/(evictBatch*entryBytes))
	for ; batch > 0 && len(largest.hours) > 0; batch-- {
		fullest := slices.MaxFunc(largest.hours, func(a, b *hour) int { return int(a.bytes - b.bytes) })
		e := fullest.victim()
		largest.gap = max(largest.gap, e.Last)
		s.remove(e)
	}
}

// victim returns the entry to evict next. Keys with a single denial keep a quarter of the entries, or a new key
// would be evicted before its second denial.
func (h *hour) victim() *entry {
	if 3*h.once.len > h.repeated.len {
		return h.once.first
	}
	return h.repeated.first
}

// Expire removes the keys whose last denial is older than Retention. It does so at most once a minute.
// Call it from one goroutine at a time.
func (h *History) Expire(now clock.Instant) {
	if now.Sub(h.expiredAt) < time.Minute {
		return
	}
	h.expiredAt = now
	oldest := hourOf(now.Add(-Retention))
	h.eachShard(func(s *shard) {
		for _, g := range s.groups {
			for _, hour := range slices.Clone(g.hours) {
				for hour.number < oldest && hour.bytes > 0 {
					s.remove(hour.victim())
				}
			}
		}
		if len(s.entries) == 0 { // a map never shrinks
			s.entries, s.groups = nil, nil
		}
	})
}

// Find returns the denials that match, and all gaps, in no order. A group may have several gaps.
// match runs under a lock, and must not keep its argument.
func (h *History) Find(match func(*Denials) bool) (found []Denials, gaps []Gap) {
	h.eachShard(func(s *shard) {
		for _, e := range s.entries {
			if match(&e.Denials) {
				found = append(found, e.Denials)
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

func (h *History) eachShard(do func(*shard)) {
	for i := range h.shards {
		s := &h.shards[i]
		s.mu.Lock()
		do(s)
		s.mu.Unlock()
	}
}

// queue is a circular doubly linked list of entries, oldest first. container/list would allocate for each push.
type queue struct {
	first *entry
	len   int
}

func (e *entry) queue() *queue {
	if e.repeated() {
		return &e.hour.repeated
	}
	return &e.hour.once
}

func (q *queue) push(e *entry) {
	if q.first == nil {
		q.first, e.prev = e, e
	}
	e.prev, e.next = q.first.prev, q.first
	e.prev.next, e.next.prev = e, e
	q.len++
}

func (q *queue) remove(e *entry) {
	e.prev.next, e.next.prev = e.next, e.prev
	q.len--
	if q.len == 0 {
		q.first = nil
	} else if q.first == e {
		q.first = e.next
	}
}
