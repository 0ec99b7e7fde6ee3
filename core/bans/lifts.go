package bans

import (
	"hash/maphash"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

const (
	// liftMemory outlasts a ban's time in both queues by a minute, for the time in transit.
	liftMemory = 2*maxQueued + time.Minute
	// maxLifts lets an operator lift all bans of a full table.
	maxLifts = maxBans
)

// recentLifts keeps a late batch from undoing a lift. Each lift has a random ID, and a ban carries the ID of its key's
// last lift. If that is not the one that the receiver knows, the ban's node had not seen the lift, and the ban is void.
// So a client that offends again right after a lift is banned everywhere, and no clocks are compared.
type recentLifts struct {
	seed   maphash.Seed
	byHash map[uint64]*lift
	order  []*lift // the oldest first
	count  uint64
}

type lift struct {
	hash    uint64 // of the banID, whose Limit is "" for all limits
	id      uint64
	number  uint64 // in the order of arrival
	expires clock.Instant
}

func (r *recentLifts) add(now clock.Instant, ban banID, id uint64) {
	for len(r.order) > 0 {
		oldest := r.order[0]
		if len(r.order) < maxLifts && oldest.expires > now {
			break
		}
		if r.byHash[oldest.hash] == oldest {
			delete(r.byHash, oldest.hash)
		}
		r.order = r.order[1:]
	}
	if len(r.order) == 0 {
		r.order, r.byHash = nil, map[uint64]*lift{}
	}
	r.count++
	l := &lift{hash: maphash.Comparable(r.seed, ban), id: id, number: r.count, expires: later(now, liftMemory)}
	r.byHash[l.hash] = l
	r.order = append(r.order, l)
}

// last returns the ID of the last recent lift that covers a ban, or 0.
func (r *recentLifts) last(now clock.Instant, ban banID) uint64 {
	var last lift
	for _, limit := range []string{ban.Limit, ""} {
		l := r.byHash[maphash.Comparable(r.seed, banID{ban.Rule, limit, ban.Key})]
		if l != nil && l.expires > now && l.number > last.number {
			last = *l
		}
	}
	return last.id
}

// cancels reports whether a ban was made without knowledge of its key's last lift.
func (r *recentLifts) cancels(now clock.Instant, b *sharedBan) bool {
	id := r.last(now, b.ID)
	return id != 0 && id != b.LiftID
}
