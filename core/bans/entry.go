package bans

import (
	"cmp"
	"math"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// A Policy says when a key is banned, and for how long.
type Policy struct {
	after   int32
	lengths []time.Duration // for each step; the last one repeats
	decay   time.Duration
}

// NewPolicy returns the Policy for the fields of a middleware.Ban, which must all be positive.
func NewPolicy(after int, base, longest, decay time.Duration) *Policy {
	p := &Policy{after: int32(min(after, math.MaxInt32)), decay: decay}
	for length := uint64(base); length < uint64(longest); length *= 2 { // unsigned, so that doubling cannot overflow
		p.lengths = append(p.lengths, time.Duration(length))
	}
	p.lengths = append(p.lengths, longest)
	return p
}

// A Denial is a request that a limit has denied.
type Denial struct {
	Wait  time.Duration // until the limit would admit it
	Local bool          // only a share of the limit was used up, so the key may be within the limit
}

// banEntry is the state of one key.
type banEntry struct {
	decay      time.Duration // that of the Policy
	until      clock.Instant // end of the last ban
	admitsAt   clock.Instant // when the limit would admit the last denied request
	quietSince clock.Instant // start of the quiet time: the last denial or the end of the ban
	level      int32         // how many steps it has climbed
	denials    int32         // since the last ban
	local      bool          // one of these denials was Local
	received   bool          // another node has made the last ban
}

// age lowers the level by the quiet time that has passed.
func (entry *banEntry) age(now clock.Instant) {
	steps := now.Sub(entry.quietSince) / entry.decay
	if steps < 1 {
		return // also during a ban, when quietSince is in the future
	}
	entry.denials = 0
	entry.level -= int32(min(steps, time.Duration(entry.level)))
	entry.quietSince = entry.quietSince.Add(steps * entry.decay)
}

// changesAt returns when the entry's ban ends, or else when age changes the entry.
func (entry *banEntry) changesAt(now clock.Instant) clock.Instant {
	if entry.until > now {
		return entry.until
	}
	return later(entry.quietSince, entry.decay)
}

// expired reports whether the entry can be deleted.
func (entry *banEntry) expired(now clock.Instant) bool {
	return entry.level == 0 && entry.denials == 0 && entry.until <= now
}

// deny records a denial by the limit, and returns the rest of the ban, 0 if there is none. It also reports
// whether the denial has begun a ban that the other nodes should get.
func (entry *banEntry) deny(now clock.Instant, d Denial, p *Policy) (remaining time.Duration, share bool) {
	entry.admitsAt = later(now, d.Wait)
	entry.decay = p.decay // a reload may have changed it
	if entry.until > now {
		return entry.until.Sub(now), false // decided before the ban began
	}
	entry.age(now)
	if entry.denials == 0 {
		entry.local = false
	}
	entry.local = entry.local || d.Local
	entry.denials++
	entry.quietSince = now
	if entry.denials < p.after {
		return 0, false
	}
	remaining = p.lengths[min(int(entry.level), len(p.lengths)-1)]
	entry.denials = 0
	entry.received = false
	entry.until = later(now, remaining)
	entry.quietSince = entry.until
	top := int32(max(1, len(p.lengths)-1))
	entry.level = min(entry.level, top-1) + 1 // in this order, because a received level may be MaxInt32
	return remaining, !entry.local && remaining >= minShared
}

// adopt applies the ban of another node, unless the key is banned for about as long already.
func (entry *banEntry) adopt(now clock.Instant, b *sharedBan) {
	if entry.until > now && entry.until >= later(now, b.Left-tolerance) {
		return
	}
	entry.decay = max(1, b.Decay)
	entry.age(now)
	entry.until = later(now, b.Left)
	entry.quietSince = entry.until
	entry.admitsAt = later(now, b.Wait)
	entry.level = max(entry.level, b.Level) // so that the next ban is longer, whichever node makes it
	entry.denials = 0
	entry.received = true
}

const never = clock.Instant(math.MaxInt64)

// later returns now + d, and saturates on overflow.
func later(now clock.Instant, d time.Duration) clock.Instant {
	return now.Add(min(d, never.Sub(now)))
}

// A rank has what decides which entry is evicted first.
type rank struct {
	until, quietSince clock.Instant // until is 0 if the key is not banned
	level, denials    int32
}

// rank returns the entry's rank, which holds until [banEntry.changesAt].
func (entry *banEntry) rank(now clock.Instant) rank {
	r := rank{quietSince: entry.quietSince, level: entry.level, denials: entry.denials}
	if entry.until > now {
		r.until = entry.until
	}
	return r
}

// less reports whether r should be evicted before o. Keys that are not banned go first, ordered by steps, denials
// and age. Among banned keys, the shorter ban goes first.
func (r rank) less(o rank) bool {
	return cmp.Or(cmp.Compare(r.until, o.until), cmp.Compare(r.level, o.level), cmp.Compare(r.denials, o.denials),
		cmp.Compare(r.quietSince, o.quietSince)) < 0
}
