package hybrid

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/budget"
)

// heldPermits are the permits that this node has given. Owners decide by their own lists.
// This list serves the fallback and the statistics, and tells owners of permits that they may have lost.
type heldPermits struct {
	mu       sync.Mutex
	byNumber map[uint64]*Permit
	byKey    map[limitKey]int64 // counts the permits for which Permit.listed is set
	due      int64              // no permit ends before
	table    int64              // members.Routes.Since at the last tick
}

type limitKey struct {
	limit *family
	key   string
}

func (p *Permit) size() int64 {
	const inMaps = 150 // with the id
	return int64(unsafe.Sizeof(*p)) + inMaps + int64(len(p.key))
}

// add keeps a permit that is about to be asked for. It returns false if there is no room.
func (h *heldPermits) add(b *budget.Budget, p *Permit) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if int64(len(h.byNumber)) >= b.MaxKeys() {
		return false
	}
	if !b.Take(budget.Permits, p.size()) {
		return false
	}
	if h.byNumber == nil {
		h.byNumber = map[uint64]*Permit{}
		h.byKey = map[limitKey]int64{}
	}
	h.byNumber[permitNumber(p.id)] = p
	h.due = min(h.due, p.ends)
	p.l.stats.Permits.Add(1)
	return true
}

// firstEnd returns a time before which no permit ends.
func (h *heldPermits) firstEnd() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.due
}

// list notes that a permit has been given.
func (h *heldPermits) list(p *Permit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.listLocked(h.byNumber[permitNumber(p.id)])
}

func (h *heldPermits) listLocked(p *Permit) {
	if p != nil && !p.listed {
		p.listed = true
		h.byKey[limitKey{p.l.family, p.key}]++
	}
}

// remove forgets a permit. The caller holds h.mu.
func (h *heldPermits) remove(b *budget.Budget, p *Permit) {
	delete(h.byNumber, permitNumber(p.id))
	b.Add(budget.Permits, -p.size())
	p.l.stats.Permits.Add(-1)
	if !p.listed {
		return
	}
	k := limitKey{p.l.family, p.key}
	h.byKey[k]--
	if h.byKey[k] == 0 {
		delete(h.byKey, k)
	}
}

// find returns the permit of a number, or nil.
func (h *heldPermits) find(permit uint64) *Permit {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.byNumber[permit]
}

// end forgets a permit.
func (h *heldPermits) end(b *budget.Budget, permit uint64) { h.update(b, permit, 0, 0) }

// update lets a permit live for so long from now. A life of 0 ends it.
func (h *heldPermits) update(b *budget.Budget, permit uint64, now, life int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.byNumber[permit]
	switch {
	case p == nil:
	case life <= 0:
		h.remove(b, p)
	default:
		p.ends = max(p.ends, now+life)
	}
}

// look returns for how long the permit of a request still lives here. If the request is a Release, look also forgets
// the permit.
func (h *heldPermits) look(b *budget.Budget, r *request, now int64) (left time.Duration, listed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.byNumber[r.Permit]
	if p == nil || p.l.root != r.limit.root || p.key != r.Key {
		return 0, false
	}
	if r.Op == owner.Release {
		h.remove(b, p)
	}
	return time.Duration(p.ends - now), p.listed
}

// refreshDebt brings a debt up to date. Only a Hold can change: it becomes a Release once the permit has ended.
func (e *Engine) refreshDebt(r *owner.Request, now int64) {
	if r.Op != owner.Hold {
		return
	}
	h := &e.permits
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.byNumber[r.Permit]; p != nil && p.listed && p.ends > now {
		r.N = p.ends - now
		r.Bound = p.bound
	} else {
		r.Op = owner.Release
	}
}

// count returns how many permits of a request's key this node has given.
func (h *heldPermits) count(r *request) int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.byKey[limitKey{r.limit.family, r.Key}]
}

// heldHere returns how many permits of the key this node has issued. It is 0 for a limit that counts tokens.
func (r *request) heldHere() int64 {
	if !r.def.Permits {
		return 0
	}
	return r.limit.e.permits.count(r)
}

// usedByOthers returns the usage in an owner's answer, less the permits that this node has issued.
// The fallback counts those itself, because they may be released during an outage.
func (r *request) usedByOthers(d *owner.Decision) int64 {
	n := d.Used - r.heldHere()
	if r.Op == owner.Acquire && d.Status == owner.OK {
		n-- // not listed here yet
	}
	return n
}

// acquireFromShare issues a permit without the owner, within this node's share of the limit.
func (r *request) acquireFromShare(unused int64, nodes int) owner.Decision {
	share := (r.def.spec.Capacity + int64(nodes) - 1) / int64(nodes) // rounded up
	most := min(share, unused)
	h := &r.limit.e.permits
	h.mu.Lock()
	defer h.mu.Unlock()
	free := most - h.byKey[limitKey{r.limit.family, r.Key}]
	if free <= 0 {
		return owner.Decision{Status: owner.Denied}
	}
	h.listLocked(h.byNumber[r.Permit])
	return owner.Decision{Status: owner.OK, Free: free - 1}
}

// drop forgets the permits for which over says true.
func (h *heldPermits) drop(b *budget.Budget, over func(*Permit) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.due = math.MaxInt64
	for _, p := range h.byNumber {
		if over(p) {
			h.remove(b, p)
		} else {
			h.due = min(h.due, p.ends)
		}
	}
}

// tickPermits forgets expired permits. After a change of members it tells the owners of the permits that end with
// this process: they may have taken the process for dead, or lost their lists.
func (e *Engine) tickPermits(now int64) {
	h := &e.permits
	table := e.members.Routes().Since
	h.mu.Lock()
	due := now >= h.due
	changed := h.table != table
	h.table = table
	h.mu.Unlock()
	if !due && !changed {
		return
	}
	var tell []*Permit
	h.drop(e.budget, func(p *Permit) bool {
		if changed && p.bound && p.listed && !p.l.def.Load().Split {
			tell = append(tell, p)
		}
		return p.ends <= now
	})
	h.mu.Lock()                                                                          // for Permit.ends
	slices.SortFunc(tell, func(a, b *Permit) int { return cmp.Compare(a.ends, b.ends) }) // so that seeded runs repeat
	h.mu.Unlock()
	for _, p := range tell {
		p.tellOwner()
	}
}
