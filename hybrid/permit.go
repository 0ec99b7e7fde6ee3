package hybrid

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/membership"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/wire"
)

// Errors of permits.
var (
	// ErrPermit says that a permit is not held: it was released or has expired, or its process has ended.
	ErrPermit = errors.New("jatah: unknown permit: it was released or has expired, or the node that gave it is gone")
	// ErrConcurrency says that tokens were asked of a limit that counts permits.
	ErrConcurrency = fmt.Errorf("%w: the limit counts permits; use Acquire and Release", ErrInvalid)
	// ErrNotConcurrency says that a permit was asked of a limit that counts tokens.
	ErrNotConcurrency = fmt.Errorf("%w: the limit gives no permits; use Take", ErrInvalid)
	// ErrTTL says that a permit or a reservation was asked for a time that is not allowed.
	ErrTTL = fmt.Errorf("%w: the time to live is out of range", ErrInvalid)
)

// Permit is one of the permits of a concurrency limit. The owner of its key lists it until it is released or expires.
// It is safe for concurrent use. A nil Permit holds nothing.
type Permit struct {
	l       *Limit
	key, id string
	bound   bool // it ends with this process

	// Under heldPermits.mu.
	ends   int64
	listed bool // the owner or the fallback gave it; false while the owner is asked, or if only a dry run let it pass
}

// ID names the permit in the whole cluster: 128 random bits and the node that gave it.
func (p *Permit) ID() string {
	if p == nil {
		return ""
	}
	return p.id
}

// permitNumber is the short form of a permit's id, which the owner keeps.
func permitNumber(id string) uint64 { return xxhash.Sum64String(id) | 1 }

// Release gives the permit back, also when ctx has ended. The error is ErrPermit if it was not held any more.
func (p *Permit) Release(ctx context.Context) error {
	if p == nil {
		return nil
	}
	return p.l.Release(context.WithoutCancel(ctx), p.key, p.id)
}

// Renew lets the permit live for ttl from now, 0 for the limit's. It returns for how long the permit now lives at
// least. That is less than asked while the owner of its key does not answer. Errors: ErrPermit, ErrTTL.
func (p *Permit) Renew(ctx context.Context, ttl time.Duration) (time.Duration, error) {
	if p == nil {
		return 0, ErrPermit
	}
	return p.l.Renew(context.WithoutCancel(ctx), p.key, p.id, ttl)
}

// Acquire takes a permit for one key, if one is free. It waits for the key's owner as Take does. The permit lives for
// ttl, at most and by default the limit's TTL. It ends with this process. It is nil if the Decision is not OK.
func (l *Limit) Acquire(ctx context.Context, key string, ttl time.Duration) (*Permit, Decision) {
	return l.acquire(ctx, key, ttl, true)
}

// AcquireFor is Acquire for a client in another process. The permit outlives this node, except in mode Split.
func (l *Limit) AcquireFor(ctx context.Context, key string, ttl time.Duration) (*Permit, Decision) {
	return l.acquire(ctx, key, ttl, false)
}

func (l *Limit) acquire(ctx context.Context, key string, ttl time.Duration, bound bool) (*Permit, Decision) {
	p, r, ask := l.newPermit(key, ttl, bound)
	if ask {
		r = r.run(ctx)
	}
	return p.acquired(r)
}

// newPermit prepares a permit and the request for it. If ask is false, the request has its result already.
func (l *Limit) newPermit(key string, ttl time.Duration, bound bool) (p *Permit, r *request, ask bool) {
	e := l.e
	var random [16]byte
	_, _ = rand.Read(random[:]) // never fails, see crypto/rand
	id := base64.RawURLEncoding.EncodeToString(random[:]) + "@" + e.cfg.Node
	r, ok := l.permitRequest(key, id, owner.Acquire, ttl)
	p = &Permit{l: l, key: strings.Clone(key), id: id, bound: bound, ends: e.Now() + r.N}
	passesByDryRun := r.result.Blocked && r.def.spec.DryRun // the permit must be known here, for its release
	if !ok && !passesByDryRun {
		return p, r, false
	}
	r.Bound = bound
	added := e.withEviction(func() bool { return e.permits.add(e.budget, p) })
	if !added {
		r.fail(ErrOverflow)
		return p, r, false
	}
	return p, r, ok
}

// acquired takes in the result of the request for p.
func (p *Permit) acquired(r *request) (*Permit, Decision) {
	e, d := p.l.e, &r.result
	if d.OK { // before count, which turns a denial in dry run into an admission
		e.permits.list(p)
	}
	withoutOwner := d.Source == SourceShare || d.Source == SourceAllow
	if d.OK && withoutOwner {
		p.tellOwner()
	}
	if d.Err == nil {
		d.ResetAfter = bucket.Never
		if !d.OK && !d.Blocked {
			d.RetryAfter = e.cfg.Tick // a permit may come back at any time
		}
	}
	r.count()
	if !d.OK {
		e.permits.end(e.budget, permitNumber(p.id))
		return nil, *d
	}
	return p, *d
}

// tellOwner makes the owner hear later whether this node holds p.
func (p *Permit) tellOwner() {
	if r, ok := p.l.permitRequest(p.key, p.id, owner.Hold, 0); ok {
		r.Force = true
		p.l.e.failover.Owe(r.Request, p.l.e.Now())
	}
}

// permitRequest is request.init for permits. The request's N is the time to live, in ns.
// The result is false if the request has its result already.
func (l *Limit) permitRequest(key, id string, op owner.Op, ttl time.Duration) (*request, bool) {
	r := new(request)
	ok := r.init(l, key, op, 0)
	s := &r.def.spec
	switch {
	case !r.def.Permits:
		r.result.Err = fmt.Errorf("%w: %q", ErrNotConcurrency, s.Name)
	case ttl < 0 || ttl > s.TTL:
		r.result.Err = fmt.Errorf(
			"%w: %v; ask for more than 0 and at most the %v of the limit, and renew the permit to hold it longer",
			ErrTTL, ttl, s.TTL)
	default:
		r.Permit = permitNumber(id)
		r.N = int64(min(cmp.Or(ttl, s.TTL), bucket.Never/2)) // the end of the permit must not overflow
		return r, ok
	}
	r.result = Decision{Mode: s.Mode, Err: r.result.Err}
	return r, false
}

// Release gives a permit back by its id, at any node. The error is ErrPermit if the permit is not held.
// With ErrUnreachable the owner of the key has not answered, and is told later.
func (l *Limit) Release(ctx context.Context, key, id string) error {
	_, err := l.changePermit(ctx, key, id, owner.Release, 0)
	return err
}

// Renew is Permit.Renew by the permit's id, at any node. The error may also be ErrUnreachable.
func (l *Limit) Renew(ctx context.Context, key, id string, ttl time.Duration) (time.Duration, error) {
	return l.changePermit(ctx, key, id, owner.Renew, ttl)
}

// changePermit releases or renews a permit, and returns for how long it lives.
func (l *Limit) changePermit(ctx context.Context, key, id string, op owner.Op,
	ttl time.Duration) (time.Duration, error) {
	e, now := l.e, l.e.Now()
	r, ok := l.permitRequest(key, id, op, ttl)
	_, node, _ := strings.Cut(id, "@")
	giver := e.members.Peer(node) // the node that gave the permit; nil: it has gone
	if r.def.Split {
		r.to = giver
	}
	endedWithThisNode := giver == e.members.Self && errors.Is(r.result.Err, ErrClosed)
	endedWithItsGiver := ok && r.def.Split && giver == nil
	if endedWithThisNode || endedWithItsGiver {
		return 0, ErrPermit
	}
	if !ok {
		return 0, r.result.Err
	}
	left, listed := e.permits.look(e.budget, r, now)
	onlyByDryRun := left > 0 && !listed
	if onlyByDryRun { // no owner knows the permit
		if op == owner.Renew {
			e.permits.update(e.budget, r.Permit, now, r.N)
		}
		return time.Duration(r.N), nil
	}
	r = r.run(ctx)
	givenElsewhere := giver != nil && giver != e.members.Self
	releaseFailed := op == owner.Release && r.answer.Status != owner.OK
	if releaseFailed && givenElsewhere {
		e.releaseAtGiver(giver, l.Current().Name, key, permitNumber(id))
	}
	answered := r.result.Source != SourceShare         // see deferToOwner and failUnreachable
	ownerMayLag := !answered || e.failover.Debts() > 0 // it may not have heard of the permit yet
	switch {
	case answered && r.result.Err != nil:
		return 0, r.result.Err
	case answered && r.result.OK:
		e.tellGiver(giver, r.Permit, now, r.answer.Wait)
		return r.answer.Wait, nil
	case left > 0 && ownerMayLag:
		return left, nil
	case answered:
		return 0, ErrPermit
	}
	return 0, ErrUnreachable
}

// tellGiver tells the node that gave a permit for how long the permit lives now.
func (e *Engine) tellGiver(giver *membership.Peer, permit uint64, now int64, life time.Duration) {
	if giver == nil || giver == e.members.Self {
		e.permits.update(e.budget, permit, now, int64(life))
		return
	}
	msg := notice(kindPermit, func(w *wire.Writer) {
		w.Uint(permit)
		w.Int(int64(life))
	})
	_ = e.cfg.Network.Request(giver.Name, msg, func([]byte, error) {}) // or else the permit expires there
}

// releaseAtGiver passes on a release that no owner has taken. The fallback may have given the permit, and then its
// node is still to tell the owner of it.
func (e *Engine) releaseAtGiver(giver *membership.Peer, limit, key string, permit uint64) {
	msg := notice(kindRelease, func(w *wire.Writer) {
		w.String(limit)
		w.String(key)
		w.Uint(permit)
	})
	_ = e.cfg.Network.Request(giver.Name, msg, func([]byte, error) {}) // or else the permit expires
}

// releasedElsewhere is the other side of releaseAtGiver.
func (e *Engine) releasedElsewhere(limit, key string, permit uint64) {
	p := e.permits.find(permit)
	if p != nil && p.key == key && p.l.Current().Name == limit {
		e.permits.end(e.budget, permit)
		p.tellOwner()
		e.loops.wake()
	}
}

// receivePermitNotice is the receiving side of tellGiver and releaseAtGiver.
func (e *Engine) receivePermitNotice(now int64, kind uint64, in *wire.Reader) {
	if kind == kindPermit {
		permit, life := in.Uint(), in.Int()
		e.permits.update(e.budget, permit, now, life)
		return
	}
	limit, key := in.View(), in.View()
	e.releasedElsewhere(limit, key, in.Uint())
}

// releaseAgain repeats a release that a silent backup has missed, once another member has the record.
// The backup may be the owner by then, and still list the permit.
func (e *Engine) releaseAgain(r owner.Request, now int64) {
	store := e.owner.Store
	if store.Lag(r.Partition, now) >= owner.SettleWithin { // in a long silence, releases must not fill the memory
		return
	}
	r.Key = strings.Clone(r.Key)
	r.Debt.Data = nil
	store.Confirm(r.Partition, r.Policy.Limit, r.Key, func() { e.failover.Owe(r, e.Now()) })
}

// correctLatePermit handles the answer to an operation on a permit that nobody waits for any more.
func (s *forwardedRequest) correctLatePermit(d *owner.Decision, now int64) {
	next := s.Request
	mayBeCounted := d.Status == owner.OK || d.Status == owner.Unknown
	switch {
	case s.Op == owner.Acquire && mayBeCounted:
		next.Op = owner.Hold // refreshDebt makes it a release, unless the fallback has issued the permit
	case s.Op == owner.Hold && (mayBeCounted || d.Status == owner.Retry): // the permit may have ended meanwhile
	case s.Op == owner.Release: // send it again in any case: its owner may have been replaced meanwhile
	default:
		return
	}
	s.limit.e.owe(next, now)
}
