package hybrid

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/reservation"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/spec"
)

// A reservation is a take-all whose owners list its tokens until it is settled or expires. An owner answers only once
// its backup has the record, and applies each step at most once, so a node can always retry.

const (
	// MaxReservationTTL is the longest lifetime of a reservation.
	MaxReservationTTL = owner.MaxTTL
	// MaxReservedTakes bounds the takes of one reservation, and so the work that a forged ID can cause.
	MaxReservedTakes = 1000
)

// Errors of reservations.
var (
	// ErrUnknownReservation means that no owner has made the reservation, or that its record is lost.
	ErrUnknownReservation = errors.New("jatah: unknown reservation")
	// ErrReservationExpired means that it is too late to settle a reservation.
	ErrReservationExpired = errors.New("jatah: the reservation expired more than an hour ago; charge the cost instead")
	// ErrSplit means that a reservation was requested from a limit in mode Split.
	ErrSplit = fmt.Errorf("%w: a limit in mode split has no owner to hold a reservation; use another mode", ErrInvalid)

	errMalformedID = fmt.Errorf("%w: the ID is malformed; pass it unchanged", ErrUnknownReservation)
	errNotAtOwner  = fmt.Errorf("%w: the key's owner has no record of it", ErrUnknownReservation)
	errUnsigned    = fmt.Errorf("%w: it holds nothing, and the limit is not in dry run", ErrUnknownReservation)

	errReservationsFull = fmt.Errorf("%w, or the key has too many reservations; settle them, or raise max_memory",
		ErrOverflow)
)

// ReservationID has all that a node needs to settle a reservation.
type ReservationID = reservation.ID

// ParseReservationID is the inverse of ReservationID.String. The error wraps ErrUnknownReservation.
func ParseReservationID(text string) (*ReservationID, error) {
	invalid := func(t reservation.Take) bool {
		return CheckKey(t.Key) != nil || t.Cost < 0 || len(t.Parents) > spec.MaxParents
	}
	id := reservation.Parse(text)
	if id == nil || len(id.Takes) > MaxReservedTakes || slices.ContainsFunc(id.Takes, invalid) {
		return nil, errMalformedID
	}
	return id, nil
}

// Reserve holds the costs of all takes for ttl, or none of them. There must be 1 to MaxReservedTakes takes, and ttl
// must not exceed MaxReservationTTL. The ID is nil unless the decision is OK.
func (e *Engine) Reserve(ctx context.Context, takes []Take, ttl time.Duration) (*ReservationID, AllDecision) {
	x := e.newAll(owner.Reserve, takes)
	id := &ReservationID{Nonce: rand.Uint64(), Takes: x.reservedTakes(takes)}
	if call := takes[0].Idempotency; call != nil { // a retry must return the same ID
		id.Nonce = binary.LittleEndian.Uint64(call.ID[:])
	}
	args := owner.ReserveArgs{ID: id.Number(), TTL: ttl}
	for _, p := range x.order {
		p.Args = args
	}
	x.begin()
	all := x.Finish(ctx)
	if !all.OK {
		return nil, all
	}
	id.Signatures = make([]uint64, len(x.links))
	for i, k := range x.links {
		if p := &x.parts[k.part]; p.taken {
			held := owner.As[owner.ReserveResult](p.answer.Result)
			id.Signatures[i] = held.Signature
			id.Ends = min(cmp.Or(id.Ends, held.Ends), held.Ends)
		}
	}
	id.Ends = cmp.Or(id.Ends, e.Now()+int64(ttl)) // in a dry run, no owner may hold anything
	return id, all
}

// reservedTakes describes the takes for an ID, with their current parents.
func (x *All) reservedTakes(takes []Take) []reservation.Take {
	var list []reservation.Take
	for _, k := range x.links {
		key := x.parts[k.part].Key
		if k.take < len(list) {
			list[k.take].Parents = append(list[k.take].Parents, key) // the key of a parent is its name
			continue
		}
		t := &takes[k.take]
		name := t.Limiter.Current().Name
		list = append(list, reservation.Take{Limit: name, Quota: t.Limiter.Quota(), Key: key, Cost: t.Cost})
	}
	return list
}

// cancellation returns the request that rolls back the reservation which the owner has made with the answer d.
func cancellation(r *request, d *owner.Decision) *request {
	back := &request{Request: r.Request, limit: r.limit, def: r.def, to: r.to, entry: r.entry, resolved: r.resolved}
	back.Op = owner.Settle
	back.Tokens = 0
	back.Args = owner.SettleArgs{ID: owner.As[owner.ReserveArgs](r.Args).ID,
		Signature: owner.As[owner.ReserveResult](d.Result).Signature, Rollback: true}
	return back
}

// Settlement is the answer to a commit or a cancel.
type Settlement struct {
	// OK reports that the reservation is settled at every key. Otherwise Err is set.
	OK bool
	// Decisions has one entry for each request of the reservation. It describes the key afterwards, and is OK also if
	// the key is in debt. Decisions is nil if Err occurred before any owner was contacted.
	Decisions []Decision
	// Duplicate reports that this call changed nothing: the reservation was already committed, or the call cancels a
	// reservation that had ended. A call that was retried at a second owner may also see its own first attempt.
	Duplicate bool
	// Err is the reason why the reservation is not settled at every key.
	Err error
}

// reservedKey is one key of a reservation, with the sums of the takes that share it.
type reservedKey struct {
	limit            *Limiter // nil: a parent that was removed
	key              string
	signature        uint64
	estimate, actual int64

	result    Decision
	duplicate bool
}

// Settle ends a reservation. limits and costs have one entry for each take of the ID, and no cost is negative.
// Settle waits for all owners concurrently, for as long as Reserve does.
func (e *Engine) Settle(ctx context.Context, id *ReservationID, limits []*Limiter, costs []int64) Settlement {
	if e.Now()-int64(owner.LateCommit) >= id.Ends {
		return Settlement{Err: ErrReservationExpired}
	}
	keys, chains := e.reservedKeys(id, limits, costs)
	number := id.Number()
	e.loops.concurrently(len(keys), func(i int) { keys[i].settle(ctx, number) })

	var s Settlement
	changed := false
	for _, k := range keys {
		s.Err = cmp.Or(s.Err, k.result.Err)
		s.Duplicate = s.Duplicate || k.duplicate
		settledNow := k.result.OK && !k.result.DryRun && !k.duplicate
		changed = changed || settledNow
	}
	s.OK = s.Err == nil
	s.Duplicate = s.Duplicate && !changed && s.OK
	for _, chain := range chains {
		d := chain[0].result
		for _, parent := range chain[1:] {
			if !parent.result.DryRun && !parent.limit.Current().DryRun {
				d.under(parent.result)
			}
		}
		s.Decisions = append(s.Decisions, d)
	}
	return s
}

// reservedKeys returns each key of a reservation once. chains has the keys of each take, its own key first.
func (e *Engine) reservedKeys(id *ReservationID, limits []*Limiter,
	costs []int64) (keys []*reservedKey, chains [][]*reservedKey) {
	byName := map[[2]string]*reservedKey{}
	signatures := id.Signatures
	chains = make([][]*reservedKey, len(id.Takes))
	for i, take := range id.Takes {
		add := func(name, key string, l *Limiter) {
			k := byName[[2]string{name, key}]
			if k == nil {
				k = &reservedKey{limit: l, key: key, signature: signatures[0]}
				byName[[2]string{name, key}] = k
				keys = append(keys, k)
			}
			signatures = signatures[1:]
			k.estimate += min(take.Cost, math.MaxInt64-k.estimate)
			k.actual += min(costs[i], math.MaxInt64-k.actual)
			chains[i] = append(chains[i], k)
		}
		add(take.Limit, take.Key, limits[i])
		for _, name := range take.Parents {
			parent, _ := lazymap.Load(&e.limits, name)
			add(name, name, parent)
		}
	}
	return keys, chains
}

// settle settles the reservation with this number at the owner of the key.
// Only a dry run leaves a key unsigned. No owner can verify that claim, so the limit must still be in dry run.
func (k *reservedKey) settle(ctx context.Context, number uint64) {
	removed := k.limit == nil
	passedByDryRun := !removed && k.signature == 0 && k.limit.Current().DryRun
	if removed || passedByDryRun {
		k.result = Decision{OK: true, DryRun: true}
		return
	}
	if k.signature == 0 {
		k.result = Decision{Mode: k.limit.Current().Mode, Err: errUnsigned}
		return
	}
	op := owner.Request{Op: owner.Settle, Key: k.key, Tokens: k.actual,
		Args: owner.SettleArgs{ID: number, Signature: k.signature}}
	r := k.limit.correct(ctx, op, k.actual-k.estimate)
	if r.answer.Status == owner.Denied {
		k.result = Decision{Mode: r.def.spec.Mode, Err: errNotAtOwner}
		return
	}
	k.result = r.result
	k.duplicate = r.answer.Duplicate
}
