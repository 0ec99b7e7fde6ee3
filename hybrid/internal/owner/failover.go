package owner

import (
	"slices"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
)

// What an acting owner admits reaches the record later, as the debts of the nodes that asked. A new owner must not
// admit the same tokens meanwhile. So the acting owner escrows them in its replica of the record, as a grant without a
// holder. That replica becomes the record at a failover. If the owner is alive instead, its next copy overwrites it.

// actingGrant is the holder of that grant. No process has this number. The grant counts as recalled when it is made.
const actingGrant = 0

func (g grant) isActing() bool { return g.holder == actingGrant }

// EscrowActing makes the record of a key hold back all tokens that the acting owner's pool lacks, until the debts
// arrive or the time ends has come.
func (o *Owner) EscrowActing(now int64, r *Request, acting bucket.State, ends int64) {
	p, decides := o.Store.Lock(r.Partition, now)
	defer p.Unlock()
	if c := o.findCell(r.Partition, r.Hash, r.Policy.Limit, r.Key); c != nil { // a cell knows no grants
		o.freeze(p, c)
		o.removeCell(r.Partition, c)
	}
	k := o.newKey(now)
	defer k.free()
	if found := p.Get(r.Policy.Limit, r.Key, &k.record) && k.decode(r.Policy); found {
		// Only an owner may make a record newer, because merges go by that time.
		k.now = k.record.Updated
		if r.Op.Has(SetsPlan) { // its debt will not
			k.convert(r.Policy)
		}
	} else {
		k.policy = r.Policy
	}
	used := func(rule *bucket.Rule, s bucket.State) int64 { return rule.Limit() - rule.Remaining(s, now) }
	tokens := max(0, used(r.Policy.Rule, acting)-used(k.policy.Rule, k.state))
	outstanding := k.outstanding()
	k.grants = slices.DeleteFunc(k.grants, grant.isActing)
	if decides { // the pool includes all grants (see State), and only debts may release what is already escrowed
		tokens = max(tokens, outstanding) - k.outstanding()
	}
	k.grants = append(k.grants, grant{holder: actingGrant, granted: tokens, ends: ends, state: recalled, recalledAt: now})
	k.record.Table, k.record.Key, k.record.Rule = r.Policy.Limit, r.Key, k.policy.Text
	k.record.Updated, k.record.Expires = k.now, max(k.record.Expires, ends)
	k.record.Data = k.encode(nil)
	if stored := p.Put(&k.record, false); stored && p.IsOpen() {
		o.Imported(now, &k.record)
	}
}

// actingEscrow returns a copy of that grant, if the key has one.
func (k *key) actingEscrow() []grant {
	if i := slices.IndexFunc(k.grants, grant.isActing); i >= 0 {
		return []grant{k.grants[i]}
	}
	return nil
}

// withEscrow returns a record that has such a grant: r if it has one already, or else a copy of r with g.
func (o *Owner) withEscrow(r *replica.Record, g grant) *replica.Record {
	k := o.newKey(r.Updated)
	defer k.free()
	if k.record = *r; !k.decode(nil) || k.actingEscrow() != nil {
		return r
	}
	k.grants = append(k.grants, g)
	escrowed := *r
	escrowed.Expires = max(r.Expires, g.ends)
	escrowed.Data = k.encode(nil)
	return &escrowed
}

// releaseActing frees n tokens of that grant, because a debt has arrived. It returns the part of the grant that n is,
// or 1 if there is none.
func (k *key) releaseActing(n int64) (part float64) {
	for i := range k.grants {
		if g := &k.grants[i]; g.holder == actingGrant {
			g.returned += min(n, g.unsettled())
			return float64(n) / float64(max(n, g.granted))
		}
	}
	return 1
}

// mayInclude says that a former owner may have carried out a refund that is sent again: that owner has changed the
// record since the refund first left. epoch is that of the present owner.
func (k *key) mayInclude(r *Request, epoch uint32) bool {
	if r.FirstSent == 0 {
		return false
	}
	return slices.ContainsFunc(k.versions, func(v version) bool { return v.epoch != epoch && v.at >= r.FirstSent })
}
