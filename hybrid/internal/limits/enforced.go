package limits

import (
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// While a deployment changes a limit, a key's owner may decide by another policy than this node's, and its replies then
// say so. An owner gives no allowances under a quota that it defines otherwise, and its denials are cached for only a
// tick, so each decision follows a recent reply. A report expires, because a node that has its allowances again gets
// no reply that could end it.
const (
	reportTTL  = time.Second
	maxReports = 1 << 14 // for one definition; beyond it, the reports start over
)

// ownerReports are the limits that owners have enforced in place of one definition.
type ownerReports struct {
	mu    sync.Mutex
	byKey map[uint64]ownerReport // by hash; not by partition, because an owner may have other overrides too
	last  ownerReport            // the next report usually shares its limit, whose address the front ends cache by
}

type ownerReport struct {
	text  string // Policy.Text
	limit *KeyLimit
	until clock.Instant
}

// NoteOwner records the policy that has decided for the key with a hash. theirs is nil if that is the policy of def.
func (def *Definition) NoteOwner(hash uint64, theirs *owner.Policy, now clock.Instant) {
	if theirs != nil && def.reports.Load() == nil {
		def.reports.CompareAndSwap(nil, &ownerReports{byKey: map[uint64]ownerReport{}})
	}
	all := def.reports.Load()
	if all == nil {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if theirs == nil {
		delete(all.byKey, hash)
		return
	}
	if all.last.text != theirs.Text {
		limit := KeyLimit{Spec: def.Spec.WithMeter(theirs.Meter), Plan: theirs.Quota.Plan, Capacity: theirs.Meter.Limit()}
		all.last = ownerReport{text: theirs.Text, limit: &limit}
	}
	if len(all.byKey) >= maxReports {
		clear(all.byKey)
	}
	all.last.until = now.Add(reportTTL)
	all.byKey[hash] = all.last
}

// AtOwner returns the limit that the owner of a key has just enforced in place of def, or nil.
func (def *Definition) AtOwner(key string) *KeyLimit {
	all := def.reports.Load()
	if all == nil {
		return nil
	}
	hash, _ := def.Place(key)
	now := def.Limiter.Now()
	all.mu.Lock()
	defer all.mu.Unlock()
	if r := all.byKey[hash]; now < r.until {
		return r.limit
	}
	if all.last.limit != nil && now >= all.last.until { // the deployment is over, so spare the next calls this lock
		def.reports.CompareAndSwap(all, nil)
	}
	return nil
}

// LargestBalance returns the most tokens that a key may have, under def or under what an owner enforces in its place.
func (def *Definition) LargestBalance() int64 {
	if all := def.reports.Load(); all != nil {
		all.mu.Lock()
		defer all.mu.Unlock()
		if def.Limiter.Now() < all.last.until {
			return max(def.Spec.Capacity, all.last.limit.Capacity)
		}
	}
	return def.Spec.Capacity
}
