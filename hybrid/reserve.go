package hybrid

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/lazymap"
)

// A reservation is a take-all whose keys list their tokens at their owners, until they are settled or expire.
// An owner answers only when its backup has the record. It carries out each step once, so a node may always ask again.

const (
	// MaxReservationTTL is the longest life of a reservation.
	MaxReservationTTL = owner.MaxTTL
	// MaxReservedTakes bounds the takes of one reservation, and so the work that a forged ticket can cause.
	MaxReservedTakes = 1000
)

// Errors of reservations.
var (
	// ErrUnknownReservation says that no owner has made a reservation, or that its record is lost.
	ErrUnknownReservation = errors.New("jatah: unknown reservation")
	// ErrReservationExpired says that it is too late to settle a reservation.
	ErrReservationExpired = errors.New("jatah: the reservation has ended more than an hour ago; charge the cost instead")
	// ErrSplit says that a reservation was asked of a limit in mode Split.
	ErrSplit = fmt.Errorf("%w: a limit in mode split has no owner to hold a reservation; use another mode", ErrInvalid)

	errDamagedTicket = fmt.Errorf("%w: the id is damaged; pass it on unchanged", ErrUnknownReservation)
	errNotAtOwner    = fmt.Errorf("%w: the owner of the key has not made it, or has lost it", ErrUnknownReservation)
	errNoSeal        = fmt.Errorf("%w: it holds nothing, and the limit is not in dry run", ErrUnknownReservation)

	errReservationsFull = fmt.Errorf("%w, or the key has too many reservations; settle them, or raise max_memory",
		ErrOverflow)
)

// Reserve holds the costs of all takes for ttl, or none. There are 1 to MaxReservedTakes takes, and ttl is within
// MaxReservationTTL. The ticket is nil unless the decision is OK.
func (e *Engine) Reserve(ctx context.Context, takes []Take, ttl time.Duration) (*Ticket, AllDecision) {
	x := e.newAll(owner.Reserve, takes)
	t := &Ticket{Nonce: rand.Uint64(), Takes: x.ticketTakes(takes)}
	if once := takes[0].Idempotency; once != nil { // a repeat must give the same ticket
		t.Nonce = binary.LittleEndian.Uint64(once.ID[:])
	}
	number := t.number()
	for _, p := range x.order {
		p.Reservation = number
		p.TTL = ttl
	}
	x.begin()
	all := x.Finish(ctx)
	if !all.OK {
		return nil, all
	}
	x.seal(t)
	t.Ends = cmp.Or(t.Ends, e.Now()+int64(ttl))
	return t, all
}

// ticketTakes describes the takes, with the parents that they have now.
func (x *All) ticketTakes(takes []Take) []TicketTake {
	var list []TicketTake
	for _, k := range x.links {
		key := x.parts[k.part].Key
		if k.take < len(list) {
			list[k.take].Parents = append(list[k.take].Parents, key) // the key of a parent is its name
			continue
		}
		l := takes[k.take].Limit
		list = append(list, TicketTake{Limit: l.Current().Name, Quota: l.Quota(), Key: key, Cost: takes[k.take].Cost})
	}
	return list
}

// seal writes the answers of the owners to the ticket.
func (x *All) seal(t *Ticket) {
	t.Seals = make([]uint64, len(x.links))
	for i, k := range x.links {
		if p := &x.parts[k.part]; p.taken {
			t.Seals[i] = p.answer.Signature
			t.Ends = min(cmp.Or(t.Ends, p.answer.Ends), p.answer.Ends)
		}
	}
}

// cancellation returns the request that cancels a reservation, which the owner has made with the answer d.
func (r *request) cancellation(d *owner.Decision) *request {
	back := &request{Request: r.Request, limit: r.limit, def: r.def, to: r.to, entry: r.entry, ruling: r.ruling}
	back.Op = owner.Settle
	back.N = 0
	back.Signature = d.Signature
	back.Rollback = true
	return back
}

// Settlement is the answer to a commit or a cancel.
type Settlement struct {
	// Decisions has one entry for each request of the reservation. It describes the key afterwards, and is OK also if
	// the key is in debt. Decisions is nil if no owner was asked because of Err.
	Decisions []Decision
	// Repeated says that this call has changed nothing: the reservation was committed before, or the call is a cancel
	// of a reservation that had ended. A call that had to ask a second owner may also see its own first attempt.
	Repeated bool
	// Err says why the reservation is not settled at all its keys.
	Err error
}

// heldKey is one key of a reservation, with the sums of the takes that share it.
type heldKey struct {
	limit            *Limit // nil: a parent that was removed
	key              string
	seal             uint64
	estimate, actual int64

	result   Decision
	repeated bool
}

// Settle ends a reservation. limits and costs have one entry for each of the ticket's takes, and no cost is negative.
// Settle waits for all owners at the same time, and as long as Reserve does.
func (e *Engine) Settle(ctx context.Context, t *Ticket, limits []*Limit, costs []int64) Settlement {
	if e.Now()-int64(owner.LateCommit) >= t.Ends {
		return Settlement{Err: ErrReservationExpired}
	}
	keys, chains := e.heldKeys(t, limits, costs)
	number := t.number()
	e.loops.concurrently(len(keys), func(i int) { keys[i].settle(ctx, number) })

	var s Settlement
	changed := false
	for _, k := range keys {
		s.Err = cmp.Or(s.Err, k.result.Err)
		s.Repeated = s.Repeated || k.repeated
		settledNow := k.result.OK && !k.result.DryRun && !k.repeated
		changed = changed || settledNow
	}
	s.Repeated = s.Repeated && !changed && s.Err == nil
	for _, chain := range chains {
		s.Decisions = append(s.Decisions, mergeChain(chain))
	}
	return s
}

// heldKeys returns each key of a ticket once. chains has the keys of each take, its own key first.
func (e *Engine) heldKeys(t *Ticket, limits []*Limit, costs []int64) (keys []*heldKey, chains [][]*heldKey) {
	byName := map[[2]string]*heldKey{}
	seals := t.Seals
	chains = make([][]*heldKey, len(t.Takes))
	for i, take := range t.Takes {
		add := func(name, key string, l *Limit) {
			k := byName[[2]string{name, key}]
			if k == nil {
				k = &heldKey{limit: l, key: key, seal: seals[0]}
				byName[[2]string{name, key}] = k
				keys = append(keys, k)
			}
			seals = seals[1:]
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

// settle settles the reservation of this number at the owner of the key.
// Only a dry run leaves a key without a seal. No owner can check that, so the limit must still be in dry run.
func (k *heldKey) settle(ctx context.Context, number uint64) {
	removed := k.limit == nil
	passedByDryRun := !removed && k.seal == 0 && k.limit.Current().DryRun
	if removed || passedByDryRun {
		k.result = Decision{OK: true, DryRun: true}
		return
	}
	if k.seal == 0 {
		k.result = Decision{Mode: k.limit.Current().Mode, Err: errNoSeal}
		return
	}
	r := new(request)
	if r.init(k.limit, k.key, owner.Settle, k.actual) {
		r.Reservation = number
		r.Signature = k.seal
		r = r.run(ctx)
	}
	if r.answer.Status == owner.Denied {
		k.result = Decision{Mode: r.def.spec.Mode, Err: errNotAtOwner}
		return
	}
	if k.actual < k.estimate {
		r.invalidateDenials(ctx)
	}
	k.result = r.corrected()
	k.repeated = r.answer.Duplicate
	if r.result.OK && !k.repeated && k.actual > k.estimate {
		k.limit.catchUp()
		k.limit.stats.TopUsed.Note(k.key, min(k.actual-k.estimate, spec.MaxBurst))
	}
}

// mergeChain returns the decision of a take's own key under those of its parents. A parent in dry run has no part.
func mergeChain(chain []*heldKey) Decision {
	d := chain[0].result
	for _, parent := range chain[1:] {
		if !parent.result.DryRun && !parent.limit.Current().DryRun {
			d.under(parent.result)
		}
	}
	return d
}
