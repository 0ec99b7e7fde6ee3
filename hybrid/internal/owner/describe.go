package owner

import (
	"slices"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/keytable"
)

// Describe is a Peek that stores nothing and recalls no credit. It needs no definition of the limit.
// Decision.Used is 0 for a key without a record. decides is false if this node does not decide for the key.
func (o *Owner) Describe(now int64, limit, key string) (d Decision, decides bool) {
	r := Request{Op: Peek, Key: key, Policy: o.cfg.Policy(limit, quota.Quota{}, key)}
	r.Hash, r.Partition = o.cfg.Place(limit, key)
	p, decides := o.Store.Lock(r.Partition, now)
	defer p.Unlock()
	if !decides {
		return d, false
	}
	if r.Policy == nil {
		r.Policy = policyOfRecord(p, limit, key)
	}
	if r.Policy == nil {
		return d, true
	}
	if c := o.findCell(r.Partition, r.Hash, limit, key); c != nil {
		o.fold(p, c, c.tat.Load(), o.now()) // as the next tick would
	}
	k := o.load(p, now, &r)
	defer k.free()
	if k.policy.Permits {
		k.decidePermit(&r, &d)
	} else {
		k.describe(&r, &d)
	}
	d.Quota = k.policy.Quota
	return d, true
}

// State returns a copy of a key's tokens under the request's policy, even from a backup or without a lease.
// If this node decides, its grants count as spent, so that it admits no token both as owner and as acting owner.
// at is the time of the record's last change, or 0. complete says that this node has got the partition's records.
func (o *Owner) State(now int64, r Request) (s bucket.State, at int64, complete bool) {
	p, decides := o.Store.Lock(r.Partition, now)
	defer p.Unlock()
	if c := o.findCell(r.Partition, r.Hash, r.Policy.Limit, r.Key); c != nil {
		o.fold(p, c, c.tat.Load(), o.now())
	}
	r.Op = Check
	k := o.load(p, now, &r)
	defer k.free()
	s = k.state
	if decides {
		s = k.withGrantsSpent()
	}
	return bucket.State{Updated: s.Updated, Data: slices.Clone(s.Data)}, k.record.Updated, p.HasAll()
}

// policyOfRecord returns the policy under which a key was stored, or nil.
func policyOfRecord(p *replica.Partition, limit, key string) *Policy {
	var record replica.Record
	if !p.Get(limit, key, &record) {
		return nil
	}
	stored, err := parse(record.Rule)
	if err != nil {
		return nil
	}
	policy := *stored
	policy.Limit = limit
	policy.NameHash = keytable.HashOf(limit)
	return &policy
}
