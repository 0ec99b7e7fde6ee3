package owner

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// A reservation is a take that the key's record lists until it is committed. It is open while it holds its tokens.
// A cancel or the end of its TTL returns them, and the reservation is then listed as ended, so that a late commit is
// still charged. This file keeps the lists. held.go has the tokens of the open reservations.
//
// A committed reservation leaves nothing behind. The answer to Reserve has a seal, which only a record with the same
// secret can make. So a right seal that no list has belongs to a reservation that was committed before (seal.go).
//
// No operation on reservations counts in the version vector. Its answer waits for the backup. So an operation that
// only a former owner knows was never answered, and its caller repeats it.

const (
	// MaxTTL bounds the time for which a reservation is open.
	MaxTTL = 24 * time.Hour
	// LateCommit is how long after its end a reservation can still be settled. The owner cannot tell a later Settle from
	// a repeated one, so the asking node must not send it.
	LateCommit = time.Hour
	// MaxOpen bounds the open reservations of one key.
	MaxOpen = 1 << 12
	// MaxEnded bounds the ended reservations of one key. The oldest goes first, and its late commit is not charged.
	MaxEnded = MaxOpen

	// keptAfterEnd has a margin for the clock of the asking node, and for the way of its message.
	retention = int64(LateCommit + time.Minute)
	// maxTriedExpiries bounds the work for the wait of a refusal.
	maxTriedExpiries = 16
)

// reservations is what a record knows of its reservations. Without secrets it knows nothing.
type reservations struct {
	secrets     []secret // the last one makes new seals
	retainUntil int64    // all of this can go then
	open        []reservation
	ended       []endedReservation
}

// reservation is an open reservation. The list is in the order of end.
type reservation struct {
	id, signature uint64
	estimate      int64 // the tokens that were charged
	at            int64 // when they were charged
	until         int64 // when the key was expected to be full after that
	end           int64
}

// endedReservation was cancelled or has expired, and waits for a late commit. Its tokens have come back.
type endedReservation struct {
	signature uint64
	end       int64
}

func (rs *reservations) clearReservations() {
	rs.secrets = rs.secrets[:0]
	rs.retainUntil = 0
	rs.open = rs.open[:0]
	rs.ended = rs.ended[:0]
}

func (rs *reservations) hasReservations() bool { return len(rs.secrets) > 0 }

// findOpen returns the place of an open reservation, or -1.
func (rs *reservations) findOpen(signature uint64) int {
	return slices.IndexFunc(rs.open, func(x reservation) bool { return x.signature == signature })
}

// findEnded returns the place of an ended reservation, or -1.
func (rs *reservations) findEnded(signature uint64) int {
	return slices.IndexFunc(rs.ended, func(x endedReservation) bool { return x.signature == signature })
}

func (rs *reservations) insert(x reservation) {
	i := sort.Search(len(rs.open), func(i int) bool { return rs.open[i].end > x.end })
	rs.open = slices.Insert(rs.open, i, x)
	rs.retainUntil = max(rs.retainUntil, x.end+retention)
}

// addEnded lists reservations whose tokens have come back.
func (rs *reservations) addEnded(more ...endedReservation) {
	rs.ended = append(rs.ended, more...)
	rs.ended = rs.ended[max(0, len(rs.ended)-MaxEnded):]
}

// reserve decides a Reserve. A retry gets the reservation of the first attempt while that is open, and else a new one.
func (k *key) reserve(r *Request, d *Decision) {
	if i := slices.IndexFunc(k.open, func(x reservation) bool { return x.id == r.Reservation }); i >= 0 {
		d.Signature, d.Ends = k.open[i].signature, k.open[i].end
		d.Duplicate = true
		k.changed = true // the backup may lack the first attempt
		return
	}
	if !k.canReserve() {
		d.Status = Full
		return
	}
	defer k.keepOutOfVector(k.spent)
	k.takeBesideGrants(r, d)
	if d.Status != OK {
		return
	}
	d.Signature = k.sign(r.Reservation)
	d.Ends = k.after(min(r.TTL, MaxTTL))
	k.insert(reservation{id: r.Reservation, signature: d.Signature, estimate: r.N,
		at: k.now, until: k.after(k.policy.Rule.Reset(k.state, k.now)), end: d.Ends})
	k.changed = true
}

// keepOutOfVector sets k.spent back to an earlier value. See the top of this file.
func (k *key) keepOutOfVector(spent int64) { k.spent = spent }

// hasRoomToReserve checks the bounds. The store does not, because it lets every known key grow.
func (k *key) canReserve() bool {
	if b := k.owner.budget; b != nil && b.Bytes() >= b.MaxBytes() {
		return false
	}
	return len(k.open) < MaxOpen
}

// settle decides a Settle. A cost of 0 is a cancel.
func (k *key) settle(r *Request, d *Decision) {
	if !k.hasSigned(r.Reservation, r.Signature) { // also if the seal is listed: it then belongs to another id
		d.Status = Denied
		return
	}
	defer k.keepOutOfVector(k.spent)
	excess := k.excess(r)
	if i := k.findOpen(r.Signature); i >= 0 {
		x := k.open[i]
		k.open = slices.Delete(k.open, i, i+1)
		k.refundReservation(x, x.estimate-r.N)
		if r.N == 0 && !r.Rollback {
			k.addEnded(endedReservation{signature: x.signature, end: x.end})
		}
	} else if i := k.findEnded(r.Signature); i >= 0 && r.N > 0 {
		k.ended = slices.Delete(k.ended, i, i+1)
	} else {
		d.Duplicate = true
	}
	k.owner.Charged.Add(uint64(min(excess, math.MaxUint32)))
	k.charge(excess)
	k.changed = true // also after a repeat, because the backup may lack the first attempt
}

// excess returns the tokens that a Settle charges.
func (k *key) excess(r *Request) int64 {
	if i := k.findOpen(r.Signature); i >= 0 {
		return max(0, r.N-k.open[i].estimate)
	}
	if k.findEnded(r.Signature) >= 0 {
		return r.N
	}
	return 0
}

// expire ends the reservations whose time is over, each as of its own end. It forgets those that ended long ago.
func (k *key) expire() {
	now := k.now
	defer k.keepOutOfVector(k.spent)
	for len(k.open) > 0 && k.open[0].end <= now {
		x := k.expireNext(k.record.Updated)
		k.addEnded(endedReservation{signature: x.signature, end: x.end})
		k.changed = true
	}
	k.now = now
	k.ended = slices.DeleteFunc(k.ended, func(x endedReservation) bool { return x.end+retention <= now })
	if k.retainUntil <= now {
		k.clearReservations()
	}
}

// expireNext takes the first open reservation off the list, and gives its tokens back.
// It sets k.now to the end of that reservation, but not before the time earliest.
func (k *key) expireNext(earliest int64) reservation {
	x := k.open[0]
	k.open = k.open[1:]
	k.now = max(x.end, earliest, k.state.Updated)
	k.refundReservation(x, x.estimate)
	return x
}

// waitWithExpiries shortens a wait for n tokens, if reservations expire before it is over.
func (k *key) waitWithExpiries(wait time.Duration, n int64) time.Duration {
	if len(k.open) == 0 || k.open[0].end >= k.after(wait) || n > k.policy.Rule.Limit() {
		return wait
	}
	future := k.scratchCopy()
	defer future.free()
	future.charge(k.outstanding())
	for step := 0; len(future.open) > 0 && future.open[0].end < k.after(wait); step++ {
		if step == maxTriedExpiries {
			return min(wait, time.Duration(future.earliestFit(n)-k.now))
		}
		future.expireNext(k.now)
		fitsAt := future.after(k.policy.Rule.Wait(future.state, future.now, n))
		if fitsAt < k.after(wait) {
			wait = time.Duration(fitsAt - k.now)
		}
	}
	return wait
}

// earliestFit returns when n tokens fit, if each open reservation gives all that it holds back at its end.
// The time is too early if some of these tokens are too old to return. A caller is then denied once more.
func (k *key) earliestFit(n int64) int64 {
	rule := k.policy.Rule
	fitsAfter := func(expiries int) int64 {
		var held int64
		for _, x := range k.open[:expiries] {
			held += min(x.estimate, math.MaxInt64-held)
		}
		state := bucket.State{Updated: k.state.Updated, Data: slices.Clone(k.state.Data)}
		state = rule.Refund(state, k.now, held, bucket.Taken{})
		return k.after(rule.Wait(state, k.now, n))
	}
	i := sort.Search(len(k.open), func(i int) bool { return fitsAfter(i+1) <= k.open[i].end })
	if i == len(k.open) {
		return fitsAfter(i)
	}
	return min(fitsAfter(i), k.open[i].end)
}

// lacksReservationsOf says that other has reservations of another origin than those of k.
// related is as in aheadOf. A related record has only older ones, or some that were never answered.
func (k *key) lacksReservationsOf(other *key, related bool) bool {
	sameOrigin := slices.ContainsFunc(other.secrets, k.hasSecret)
	fits := len(k.open)+len(other.open) <= 2*MaxOpen
	return other.hasReservations() && !related && !sameOrigin && fits
}

// adoptReservations adds the reservations of another record. open is the result of other.lift.
func (k *key) adoptReservations(other *key, open []reservation) {
	has := map[uint64]bool{}
	for _, x := range k.open {
		has[x.id] = true
	}
	// If both have an id, the first attempt was not answered. The caller has the seal of the newer record.
	k.attachOpen(slices.DeleteFunc(open, func(x reservation) bool { return has[x.id] }))
	k.addEnded(other.ended...)
	k.retainUntil = max(k.retainUntil, other.retainUntil)
	k.addSecrets(other.secrets...)
}
