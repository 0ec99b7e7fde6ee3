package hybrid

import (
	"strings"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/membership"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/wire"
)

// A permit is listed twice: by the owner of its key, and by the node that issued it (package permit). This file keeps
// the two lists in agreement. The issuer updates the owner through debts, which are retried. Other nodes update the
// issuer through notices, which are not: if one is lost, the issuer keeps the expiry time that it knows.

// acquireFromShare issues a permit without the owner, within this node's share of the limit. unused is the number of
// permits that other nodes did not hold when the owner last answered.
func (r *request) acquireFromShare(unused int64, nodes int) owner.Decision {
	share := (r.def.spec.Capacity + int64(nodes) - 1) / int64(nodes) // rounded up
	free := r.limit.e.permits.Issue(r.limit.permitKey(r.Key), r.Permit, min(share, unused))
	if free <= 0 {
		return owner.Decision{Status: owner.Denied}
	}
	return owner.Decision{Status: owner.OK, Free: free - 1}
}

// heldHere returns how many permits of the key this node has issued. It is 0 for a limit that counts tokens.
func (r *request) heldHere() int64 {
	if !r.def.Permits {
		return 0
	}
	return r.limit.e.permits.Issued(r.limit.permitKey(r.Key))
}

// usedByOthers returns the usage in an owner's answer, less the permits that this node has issued.
// The fallback counts those itself, because they may be released during an outage.
func (r *request) usedByOthers(d *owner.Decision) int64 {
	n := d.Used - r.heldHere()
	if r.Op == owner.Acquire && d.Status == owner.OK {
		n-- // still pending here
	}
	return n
}

// tickPermits expires permits, and announces them to their owners again after a membership change.
func (e *Engine) tickPermits(now int64) {
	for _, p := range e.permits.Tick(now, e.members.Routes().Since) {
		if !p.Plan.def.Load().Split {
			e.announcePermit(p)
		}
	}
}

// announcePermit queues a debt that tells the owner whether this node holds p: see refreshDebt.
func (e *Engine) announcePermit(p *permitEntry) {
	if r, ok := p.Plan.permitRequest(p.Key.Name, p.Number, owner.Hold, 0); ok {
		r.Force = true
		e.failover.Owe(r.Request, e.Now())
	}
}

// refreshDebt brings a debt up to date. Only a Hold can change: it becomes a Release once the permit has ended.
func (e *Engine) refreshDebt(r *owner.Request, now int64) {
	if r.Op != owner.Hold {
		return
	}
	if p, left, issued := e.permits.Find(r.Permit, now); issued && left > 0 {
		r.N = int64(left)
		r.Bound = p.Bound
	} else {
		r.Op = owner.Release
	}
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

// releaseAgain retries a release that an unresponsive backup has missed, once another member has the record.
// The backup may be the owner by then, and still list the permit.
func (e *Engine) releaseAgain(r owner.Request, now int64) {
	store := e.owner.Store
	if store.Lag(r.Partition, now) >= owner.SettleWithin { // in a long outage, releases must not fill the memory
		return
	}
	r.Key = strings.Clone(r.Key)
	r.Debt.Data = nil
	store.Confirm(r.Partition, r.Policy.Limit, r.Key, func() { e.failover.Owe(r, e.Now()) })
}

// notifyIssuer tells the issuer of a permit its remaining lifetime, which is 0 after a release.
func (e *Engine) notifyIssuer(issuer *membership.Peer, number uint64, now int64, left time.Duration) {
	if issuer == nil || issuer == e.members.Self {
		e.updatePermit(number, now, int64(left))
		return
	}
	msg := notice(kindPermit, func(w *wire.Writer) {
		w.Uint(number)
		w.Int(int64(left))
	})
	_ = e.cfg.Network.Request(issuer.Name, msg, func([]byte, error) {})
}

// updatePermit is the issuer's side of notifyIssuer.
func (e *Engine) updatePermit(number uint64, now, left int64) {
	if left > 0 {
		e.permits.Extend(number, now+left)
	} else {
		e.permits.Remove(number)
	}
}

// releaseAtIssuer passes on a release that no owner has accepted. The issuer's fallback may have issued the permit,
// and would otherwise announce it to the owner after its release.
func (e *Engine) releaseAtIssuer(issuer *membership.Peer, limit, key string, number uint64) {
	msg := notice(kindRelease, func(w *wire.Writer) {
		w.String(limit)
		w.String(key)
		w.Uint(number)
	})
	_ = e.cfg.Network.Request(issuer.Name, msg, func([]byte, error) {})
}

// receiveRelease is the issuer's side of releaseAtIssuer.
func (e *Engine) receiveRelease(now int64, in *wire.Reader) {
	limit, key, number := in.View(), in.View(), in.Uint()
	p, _, _ := e.permits.Find(number, now)
	if p != nil && p.Key.Name == key && p.Plan.Current().Name == limit {
		e.permits.Remove(number)
		e.announcePermit(p)
		e.loops.wake()
	}
}
