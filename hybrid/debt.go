package hybrid

import (
	"github.com/jatah-io/jatah/hybrid/internal/membership"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

const (
	// maxPayments bounds the debts in flight to one owner, so that new requests get through too.
	maxPayments = 128
	// maxPaymentsAtOnce bounds the work of one call of Engine.payDebts.
	maxPaymentsAtOnce = 16 * maxPayments
)

// owe queues a correction for the owner of its key, which must store it even if its memory is full.
func (e *Engine) owe(r owner.Request, now int64) {
	r.Force = true
	e.failover.Owe(r, now)
	e.loops.wake()
}

// payDebts reports to owners what this node has decided without them. A debt goes to whoever owns its key now, which
// after a crash is the promoted backup.
func (e *Engine) payDebts(now int64) {
	if e.failover.Debts() == 0 {
		return
	}
	if !e.paying.TryLock() {
		return
	}
	defer e.paying.Unlock()
	owners := e.members.Routes().Owners
	left := maxPaymentsAtOnce
	for n := 0; n < len(owners) && left > 0; n++ {
		e.lastPaid = (e.lastPaid + 1) % len(owners)
		to := owners[e.lastPaid]
		// While a request is overdue, its late answer may show that the owner has already counted part of the debt.
		if e.members.Available(to, now) && !e.forwarder.Overdue(to) {
			left -= e.payPartition(e.lastPaid, to, left, now)
		}
	}
}

// payPartition sends up to most debts of a partition to its owner, and returns how many it sent.
func (e *Engine) payPartition(partition int, to *membership.Peer, most int, now int64) (sent int) {
	for ; sent < most && to.DebtsInFlight.Load() < maxPayments; sent++ {
		debt, ok := e.failover.Next(partition, now)
		if !ok {
			break
		}
		to.DebtsInFlight.Add(1)
		e.payOne(debt, now, func(done bool) {
			e.failover.Paid(&debt, done, e.Now())
			to.DebtsInFlight.Add(-1)
			if done {
				e.loops.wake()
			}
		})
	}
	return sent
}

// payOne sends one debt. then learns whether the debt is settled, or must be sent again.
func (e *Engine) payOne(debt owner.Request, now int64, then func(done bool)) {
	r := &request{Request: debt}
	defined := r.initBackground(e, debt.Policy, debt.Key)
	obsolete := !defined || r.def.Permits != debt.Policy.Permits
	if obsolete {
		then(true)
		return
	}
	e.refreshDebt(&r.Request, now)
	r.ConvertArgs(debt.Policy, now)
	r.startThen(now, func(r *request) {
		current := r.Request
		e.refreshDebt(&current, e.Now()) // it may have changed while it was in flight
		told := !mayResend(&r.Request, r.answer.Status)
		then(told && current.Op == r.Op)
	})
}
