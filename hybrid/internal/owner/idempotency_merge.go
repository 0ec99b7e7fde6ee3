package owner

import (
	"slices"
	"strings"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
)

// Two owners can apply the same request. Owner A charges a key, and a network partition isolates it before its backup B
// has the change. A never replies, so the caller retries, and B charges too. When A returns, the merge of the key's
// records adds A's charge to B's.
//
// The two idempotency records reveal this. The later one is kept, and lists the earlier execution. Once the key's
// record includes both executions, the owner refunds the earlier one. The records may arrive in any order.
//
// A refund cannot be reversed exactly, because a key is never more than full. An idempotent refund therefore does not
// count in the version vector, and neither does a reservation. A merge drops such a request if only A has applied it,
// and its idempotency record is then void: see outcomeOf.

// DroppedByMerge reports whether a request is lost if only a former owner has applied it.
func (r *Request) DroppedByMerge() bool {
	return r.Op.Has(OnReservation) || r.Op == Refund && r.Idempotency != nil
}

// outcome is what has become of a recorded request.
type outcome uint8

const (
	inForce   outcome = iota // a retry gets the same decision
	reverted                 // a merge has dropped it, or its reservation has ended: a retry is applied again
	committed                // its reservation is committed: a retry can neither report the hold nor count again
)

// outcomeOf checks a recorded refund or reservation against the record of its key.
//
// Owner A applies the request while it is isolated, and later hands off both records. The idempotency record survives,
// but the merge of the key drops the request's effect. Repeating the recorded decision would tell the caller of a
// refund or a hold that does not exist. The key's vector reveals this, because the serial of the request is beyond the
// complete part of A's entry.
func (o *Owner) outcomeOf(p *replica.Partition, now int64, m *idempotencyRecord) outcome {
	uncounted := m.op == Refund || m.op == Reserve
	if !uncounted || !m.holdsTokens() {
		return inForce
	}
	k := o.newKey(now)
	defer k.free()
	limit, name := KeyOfIdempotencyRecord(m.name)
	if k.read(p, limit, name, nil) {
		k.expire()
	}
	if i := k.versionIndex(m.last.Writer); i >= 0 && m.last.Serial > k.versions[i].complete() {
		return reverted
	}
	switch signature := As[ReserveResult](m.decision.Result).Signature; {
	case m.op == Refund || k.findOpen(signature) >= 0:
		return inForce
	case k.findEnded(signature) >= 0 || !k.hasReservations():
		return reverted
	}
	return committed
}

// mergeIdempotency is Owner.Merge for idempotency records.
//
// The later record wins. The other one's execution is noted as a duplicate, for undoEarlier to refund, only if another
// owner applied the same request and it is not listed yet. If the other record had expired before the later execution,
// the caller was free to reuse the idempotency key, and both executions count.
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
	known := m.last.Writer == other.last.Writer || m.knows(other.last)
	afterItsEnd := m.last.At >= other.expires
	if !known && m.digest == other.digest && !afterItsEnd {
		m.noteEarlier(other.last)
	}
	return m.encode()
}

// follows reports whether m is the later of two records.
func (m *idempotencyRecord) follows(other *idempotencyRecord) bool {
	sameEnd := max(m.expires-other.expires, other.expires-m.expires) < idempotencySlack
	sameWriter := m.last.Writer == other.last.Writer
	// An undo moves the end of a record, and the next attempt counts its changes from 0. Serials order them all the same.
	numbered := sameWriter && m.last.Writer != 0 && m.op.Has(TakesTokens) && other.op.Has(TakesTokens)
	switch {
	case numbered && m.last.Serial != other.last.Serial:
		return m.last.Serial > other.last.Serial
	case numbered, sameWriter && sameEnd:
		if m.changes == other.changes { // two nodes have changed it; an undo outweighs a retry
			return m.undone
		}
		return m.changes > other.changes
	case m.knows(other.last):
		return true
	case other.knows(m.last):
		return false
	}
	return m.last.At > other.last.At
}

// knows reports whether m lists x as an earlier execution.
func (m *idempotencyRecord) knows(x execution) bool {
	return slices.ContainsFunc(m.earlier, func(known execution) bool {
		return known.Writer == x.Writer && known.Serial >= x.Serial
	})
}

func (m *idempotencyRecord) noteEarlier(x execution) {
	m.earlier = append(m.earlier, x)
	m.earlier = m.earlier[max(0, len(m.earlier)-maxVersions):]
	m.changes++
}

// countsTwice reports whether an earlier execution has yet to be refunded.
func (m *idempotencyRecord) countsTwice() bool {
	return slices.ContainsFunc(m.earlier, func(x execution) bool { return x.Spent > 0 })
}

// Merged refunds duplicate executions after a record has arrived from another node. An idempotency record that arrives
// before the record of its key waits in Owner.duplicates.
func (o *Owner) Merged(p *replica.Partition, now int64, r *replica.Record) {
	waiting := &o.duplicates[p.ID()]
	if r.Table == budget.IdempotencyTable {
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
		return !p.Get(budget.IdempotencyTable, name, new(replica.Record)) // it has expired
	})
}

// undoEarlier refunds the earlier executions in an idempotency record. It returns false if it must be called again.
//
// The record of the key travels separately, and may lack either execution so far. A refund at that point would take
// away the only charge, so it waits until the vector includes both. A refunded execution stays listed with no tokens,
// so that it is not refunded again if its record arrives a second time.
func (o *Owner) undoEarlier(p *replica.Partition, now int64, name string) (done bool) {
	m := idempotencyRecord{name: name}
	if known := m.load(p, now); !known || !m.countsTwice() {
		return true
	}
	if !p.Owned() { // the owner receives both records, and only it may refund the tokens
		return false
	}
	limit, keyName := KeyOfIdempotencyRecord(name)
	k := o.newKey(now)
	defer k.free()
	found := k.read(p, limit, keyName, nil)
	if !found || k.policy.Permits || !k.includes(m.last) {
		return false
	}
	undid := false
	for i := range m.earlier {
		if x := &m.earlier[i]; x.Spent > 0 && k.includes(*x) {
			k.refund(x.Spent, taken(k.now, x.At, x.Reset))
			x.Spent = 0
			undid = true
		}
	}
	if undid {
		k.store(p, limit, keyName, k.policy.Rule.Reset(k.state, k.now), true)
		m.store(p)
	}
	return !m.countsTwice()
}

// includes reports whether the key's record has counted an execution. One with the serial 0 did not change the key.
func (k *key) includes(x execution) bool { return k.version(x.Writer).serial >= x.Serial }
