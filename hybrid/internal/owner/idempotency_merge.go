package owner

import (
	"slices"
	"strings"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
)

// Two owners may carry out the same request. Owner A charges a key, and is cut off before its backup B hears of that.
// A never answers, so the caller repeats the request, and B charges too. When A comes back, the merge of the key's
// records adds A's charge to B's.
//
// The two memos show this. The later one stays, and lists the earlier execution. As soon as the key's record includes
// both executions, the owner gives the tokens of the earlier one back. The records may arrive in any order.
//
// A refund cannot be taken back exactly, because a key is never more than full. So a refund with a memo does not count
// in the versions of its key, and no merge repeats it: see Request.uncountedInMerge. Nor does a reservation count.
// So a merge drops such a request if only A has carried it out. Its memo must not be believed then: see outcomeOf.

// uncountedInMerge says that the tokens of a request must not reach another owner's record through the versions.
func (r *Request) uncountedInMerge() bool { return r.Idempotency != nil && r.Op == Refund }

// DroppedByMerge says that a request is lost if only a former owner has carried it out.
func (r *Request) DroppedByMerge() bool {
	return r.Op.Has(OnReservation) || r.uncountedInMerge()
}

// outcome is what has become of the request of a memo since.
type outcome uint8

const (
	inForce   outcome = iota // a retry gets the same decision
	reverted                 // a merge has dropped it, or its reservation has ended: a retry is carried out anew
	committed                // its reservation is committed: a retry can neither report that hold, nor count again
)

// outcomeOf looks up the refund or the reservation of a memo in the key's record.
func (o *Owner) outcomeOf(p *replica.Partition, now int64, m *idempotencyRecord) outcome {
	uncounted := m.op == Refund || m.op == Reserve
	if !uncounted || !m.holdsTokens() {
		return inForce
	}
	k := o.newKey(now)
	defer k.free()
	limit, name := KeyOfIdempotencyRecord(m.name)
	if p.Get(limit, name, &k.record) && k.decode(nil) {
		k.expire()
	}
	if i := k.version(m.last.epoch); i >= 0 && m.last.serial > k.versions[i].complete() {
		return reverted
	}
	switch signature := m.decision.Signature; {
	case m.op == Refund || k.findOpen(signature) >= 0:
		return inForce
	case k.findEnded(signature) >= 0 || !k.hasReservations():
		return reverted
	}
	return committed
}

// mergeMemos is Owner.Merge for memos.
func mergeIdempotency(mine, theirs *replica.Record) *replica.Record {
	var m, other idempotencyRecord
	if ok := other.decode(theirs); !ok {
		return mine
	}
	if ok := m.decode(mine); !ok {
		return theirs
	}
	if other.follows(&m) {
		m, other = other, m
	}
	if m.last.epoch == other.last.epoch || m.knows(other.last) {
		return m.encode()
	}
	afterItsEnd := m.last.at >= other.expires
	if m.digest == other.digest && !afterItsEnd {
		m.noteEarlier(other.last)
	}
	return m.encode()
}

// follows says that m is the later one of two memos.
func (m *idempotencyRecord) follows(other *idempotencyRecord) bool {
	sameEnd := max(m.expires-other.expires, other.expires-m.expires) < idempotencySlack
	switch {
	case sameEnd && m.last.epoch == other.last.epoch:
		if m.changes == other.changes { // two nodes have changed it. A mere repeat does not outweigh an undo.
			return m.undone
		}
		return m.changes > other.changes
	case m.knows(other.last):
		return true
	case other.knows(m.last):
		return false
	}
	return m.last.at > other.last.at
}

// knows says that m lists an execution as an earlier one.
func (m *idempotencyRecord) knows(x execution) bool {
	return slices.ContainsFunc(m.earlier, func(known execution) bool {
		return known.epoch == x.epoch && known.serial >= x.serial
	})
}

func (m *idempotencyRecord) noteEarlier(x execution) {
	m.earlier = append(m.earlier, x)
	m.earlier = m.earlier[max(0, len(m.earlier)-maxVersions):]
	m.changes++
}

// countsTwice says that the tokens of an earlier execution have not been given back.
func (m *idempotencyRecord) countsTwice() bool {
	return slices.ContainsFunc(m.earlier, func(x execution) bool { return x.spent > 0 })
}

// Merged brings memos and keys into line after the arrival of a record.
func (o *Owner) Merged(p *replica.Partition, now int64, r *replica.Record) {
	waiting := &o.duplicates[p.ID()]
	if r.Table == budget.MemoTable {
		name := strings.Clone(r.Key)
		done := o.undoEarlier(p, now, name)
		if !done && !slices.Contains(*waiting, name) {
			*waiting = append(*waiting, name)
		}
		return
	}
	*waiting = slices.DeleteFunc(*waiting, func(name string) bool {
		limit, key := KeyOfIdempotencyRecord(name)
		if limit == r.Table && key == r.Key {
			return o.undoEarlier(p, now, name)
		}
		return !p.Get(budget.MemoTable, name, new(replica.Record)) // the memo has ended
	})
}

// undoEarlier gives back the tokens of the earlier executions in a memo. It returns false if it must be called again.
func (o *Owner) undoEarlier(p *replica.Partition, now int64, name string) (done bool) {
	m := idempotencyRecord{name: name}
	if known := m.load(p, now); !known || !m.countsTwice() {
		return true
	}
	if !p.Owned() { // the owner gets both records, and must be the only one to give the tokens back
		return false
	}
	limit, keyName := KeyOfIdempotencyRecord(name)
	k := o.newKey(now)
	defer k.free()
	found := p.Get(limit, keyName, &k.record) && k.decode(nil)
	if !found || k.policy.Permits || !k.includes(m.last) {
		return false
	}
	undid := false
	for i := range m.earlier {
		if x := &m.earlier[i]; x.spent > 0 && k.includes(*x) {
			k.refund(x.spent, taken(k.now, x.at, x.reset))
			x.spent = 0
			undid = true
		}
	}
	if undid {
		k.store(p, limit, keyName, k.policy.Rule.Reset(k.state, k.now), true)
		m.store(p)
	}
	return !m.countsTwice()
}

// includes says that the key's record has counted an execution.
func (k *key) includes(x execution) bool {
	if i := k.version(x.epoch); i >= 0 {
		return k.versions[i].serial >= x.serial
	}
	return x.serial == 0 // its owner has not changed the key
}
