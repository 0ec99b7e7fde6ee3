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
// So a merge drops such a request if only A has carried it out. Its memo must not be believed then: see undoDropped.

// uncountedInMerge says that the tokens of a request must not reach another owner's record through the versions.
func (r *Request) uncountedInMerge() bool { return r.Once != nil && r.Op == Refund }

// memoMerges is what the merges of one partition have left to do.
type memoMerges struct {
	waiting []string // the memos that count twice, and wait for the record of their key
	dropped []droppedChanges
}

// droppedChanges are the changes of a key that only the older of two merged records had.
type droppedChanges struct {
	limit, key string
	epoch      uint32
	after      uint64 // the last serial that both records had
	at         int64  // of the last change
}

// noteDropped notes the changes that k lacks. ahead is from aheadOf for the older record. r names the key.
func (k *key) noteDropped(r *replica.Record, ahead []version) {
	const longestMemo = memoSlots * memoStep
	_, partition := k.owner.cfg.Place(r.Table, r.Key)
	list := &k.owner.merges[partition].dropped
	for len(*list) > 0 && (*list)[0].at+longestMemo < k.now {
		*list = (*list)[1:]
	}
	for _, v := range ahead {
		x := droppedChanges{limit: strings.Clone(r.Table), key: strings.Clone(r.Key), epoch: v.epoch, at: v.at}
		if i := k.version(v.epoch); i >= 0 {
			x.after = k.versions[i].serial
		}
		*list = append(*list, x)
	}
}

// undoDropped marks a memo as undone if a merge has dropped its refund or its reservation. A repeat carries it out.
func (s *memoMerges) undoDropped(p *replica.Partition, now int64, name string) {
	if len(s.dropped) == 0 {
		return
	}
	m := memo{name: name}
	known := m.load(p, now)
	uncounted := m.op == Refund || m.op == Reserve
	if !known || !uncounted || !m.holdsTokens() {
		return
	}
	limit, key := KeyOfMemo(name)
	wasDropped := slices.ContainsFunc(s.dropped, func(x droppedChanges) bool {
		return x.isOf(limit, key) && x.epoch == m.last.epoch && m.last.serial > x.after
	})
	if wasDropped {
		m.undone = true
		m.attempt = 0
		m.store(p)
	}
}

func (x *droppedChanges) isOf(limit, key string) bool { return x.limit == limit && x.key == key }

// lastDroppedFrom says that the last merge which has dropped changes was of this key.
func (s *memoMerges) lastDroppedFrom(limit, key string) bool {
	return len(s.dropped) > 0 && s.dropped[len(s.dropped)-1].isOf(limit, key)
}

// memosOf returns the names of all memos of a key. It reads the whole partition.
func memosOf(p *replica.Partition, limit, key string) (names []string) {
	if !p.Has(budget.MemoTable) {
		return nil
	}
	p.Each(func(r *replica.Record) {
		if r.Table != budget.MemoTable {
			return
		}
		if l, k := KeyOfMemo(r.Key); l == limit && k == key {
			names = append(names, strings.Clone(r.Key))
		}
	})
	return names
}

// mergeMemos is Owner.Merge for memos.
func mergeMemos(mine, theirs *replica.Record) *replica.Record {
	var m, other memo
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
func (m *memo) follows(other *memo) bool {
	sameEnd := max(m.expires-other.expires, other.expires-m.expires) < memoSlack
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
func (m *memo) knows(x execution) bool {
	return slices.ContainsFunc(m.earlier, func(known execution) bool {
		return known.epoch == x.epoch && known.serial >= x.serial
	})
}

func (m *memo) noteEarlier(x execution) {
	m.earlier = append(m.earlier, x)
	m.earlier = m.earlier[max(0, len(m.earlier)-maxVersions):]
	m.changes++
}

// countsTwice says that the tokens of an earlier execution have not been given back.
func (m *memo) countsTwice() bool {
	return slices.ContainsFunc(m.earlier, func(x execution) bool { return x.spent > 0 })
}

// Merged brings memos and keys into line after the arrival of a record.
func (o *Owner) Merged(p *replica.Partition, now int64, r *replica.Record) {
	s := &o.merges[p.ID()]
	if r.Table == budget.MemoTable {
		name := strings.Clone(r.Key)
		s.undoDropped(p, now, name)
		done := o.undoEarlier(p, now, name)
		if !done && !slices.Contains(s.waiting, name) {
			s.waiting = append(s.waiting, name)
		}
		return
	}
	if s.lastDroppedFrom(r.Table, r.Key) {
		for _, name := range memosOf(p, r.Table, r.Key) {
			s.undoDropped(p, now, name)
		}
	}
	s.waiting = slices.DeleteFunc(s.waiting, func(name string) bool {
		limit, key := KeyOfMemo(name)
		if limit == r.Table && key == r.Key {
			return o.undoEarlier(p, now, name)
		}
		return !p.Get(budget.MemoTable, name, new(replica.Record)) // the memo has ended
	})
}

// undoEarlier gives back the tokens of the earlier executions in a memo. It returns false if it must be called again.
func (o *Owner) undoEarlier(p *replica.Partition, now int64, name string) (done bool) {
	m := memo{name: name}
	if known := m.load(p, now); !known || !m.countsTwice() {
		return true
	}
	if !p.Owned() { // the owner gets both records, and must be the only one to give the tokens back
		return false
	}
	limit, keyName := KeyOfMemo(name)
	k := o.newKey(now)
	defer k.free()
	found := p.Get(limit, keyName, &k.record) && k.decode(nil)
	if !found || k.policy.Permits || !k.includes(m.last) {
		return false
	}
	undid := false
	for i := range m.earlier {
		if x := &m.earlier[i]; x.spent > 0 && k.includes(*x) {
			k.refund(x.spent, x.at, x.reset)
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
