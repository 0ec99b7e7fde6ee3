package clustertest

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/checker"
	"github.com/jatah-io/jatah/internal/testkit/envelope"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// The checker of a bubble verifies the first promise: never more than the limit. For the second one see users.

// meter records the tokens that the whole cluster has allowed for one key.
type meter struct {
	rule       *bucket.Rule
	admissions []checker.Admission
	admitted   int64

	owners   *meter        // the same without the tokens of fallback share
	shares   float64       // the over-admission that fallback share may add: see allowShare
	pooledAt time.Duration // the last admission that an acting owner may have decided; 0: none
	outages  float64       // in which an acting owner may have decided
}

func (m *meter) admit(took time.Duration, cost int64) {
	now := time.Now().UnixNano()
	m.admissions = append(m.admissions, checker.Admission{Sent: now - int64(took), Done: now, Cost: cost})
	m.admitted += cost
}

func (m *meter) worst() float64 { return checker.OverAdmission(m.rule, m.admissions) }

// take asks for cost tokens at one host, waits for the decision and tells the checker.
func (h *host) take(key string, cost int64) (d jatah.Decision) {
	b, l := h.b, h.life.Load()
	if l == nil || h.paused.Load() {
		return d
	}
	begin, ready := b.now(), testnode.Decides(l.node)
	d = l.lim.Take(context.Background(), key, cost)
	mustDecide := ready && b.limit.Fallback != jatah.FallbackWait
	if mustDecide && errors.Is(d.Err, jatah.ErrUnavailable) {
		b.problem("%s is ready and cannot decide a request", h.name)
	}
	b.decided(h, l, key, cost, d, b.now()-begin)
	return d
}

func (b *bubble) decided(h *host, l *life, key string, cost int64, d jatah.Decision, took time.Duration) {
	if h.life.Load() != l {
		return // the process is gone: nobody gets this answer
	}
	switch {
	case errors.Is(d.Err, jatah.ErrClosed): // it left in this very moment
		return
	case d.Err != nil && (d.OK || !errors.Is(d.Err, jatah.ErrUnavailable)):
		b.problem("%s: decision: %v", h.name, d.Err)
	case d.RetryAfter < 0 || d.ResetAfter < 0 || d.Remaining < 0 || d.Remaining > b.most(),
		d.OK != (d.RetryAfter == 0):
		b.problem("%s: impossible decision %+v", h.name, d)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.offered++
	b.bySource[d.Source]++
	b.slowest = max(b.slowest, took)
	if d.OK && cost > 0 {
		b.admit(l, key, cost, d.Source, took)
	}
	if d.Source == jatah.SourceOwner {
		delete(b.spells, spell{l, key})
	}
	if b.notable != nil {
		b.notable(h, key, d)
	}
}

// admit tells the checker of tokens that passed. Called with bubble.mu held.
func (b *bubble) admit(l *life, key string, cost int64, source jatah.Source, took time.Duration) {
	m := b.meter(key)
	if m.admit(took, cost); source == jatah.SourceShare {
		b.allowShare(l, key)
	} else {
		m.owners.admit(took, cost)
	}
}

func (b *bubble) meter(key string) *meter {
	m := b.meters[key]
	if m == nil {
		m = b.newMeter()
		b.meters[key], m.owners = m, b.newMeter()
	}
	return m
}

func (b *bubble) newMeter() *meter {
	plain, _ := bucket.Compile(bucket.Spec{Rates: []bucket.Rate{b.limit.Rate}, Burst: b.limit.Burst})
	return &meter{rule: cmp.Or(b.alg, plain)}
}

// most is the largest cost that can pass.
func (b *bubble) most() int64 {
	if b.alg != nil {
		return b.alg.Limit()
	}
	return b.limit.Burst
}

// admitted returns the tokens that were allowed for a key so far.
func (b *bubble) admitted(key string) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.meter(key).admitted
}

// overAdmission is the worst that the checker saw, over all keys.
func (b *bubble) overAdmission() (x float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range b.meters {
		x = max(x, m.worst())
	}
	return x
}

// spell is a time in which one process decides one key by fallback share.
type spell struct {
	life *life
	key  string
}

// sharers is the number of nodes among which a node's fallback divides a limit.
func sharers(i inspect.Info) float64 {
	k := 0.0
	for _, m := range i.Members {
		if m.InView || m.Self {
			k++
		}
	}
	return k
}

// allowShare adds what the formula allows a node without an owner: ceil(b/K) when a spell begins, and then r/K.
// K is 1 for one of two members that has no lease. Called with bubble.mu held.
func (b *bubble) allowShare(l *life, key string) {
	last, ok := b.spells[spell{l, key}]
	if ok && last.at == b.now() {
		return
	}
	info, m := l.node.Inspect().Info(), b.meter(key)
	k := sharers(info)
	if k == 2 && info.Lease == 0 {
		k = 1
	}
	if ok {
		m.shares += perSecond(b.limit) * (b.now() - last.at).Seconds() / k
	}
	if !ok || k < last.k {
		m.shares += math.Ceil(float64(b.most()) / k)
	}
	if !ok {
		last.began = b.now()
	}
	if b.now() < last.began+envelope.FailoverWindow {
		b.allowPools(m)
	}
	b.spells[spell{l, key}] = shared{last.began, b.now(), k}
}

// allowPools counts the outages of a key, and adds r while an acting owner may decide beside another node.
func (b *bubble) allowPools(m *meter) {
	if gap := b.now() - m.pooledAt; m.pooledAt != 0 && gap < envelope.FailoverWindow {
		m.shares += perSecond(b.limit) * gap.Seconds()
	} else {
		m.outages++
	}
	m.pooledAt = b.now()
}

// shared is the first and the last admission of a spell.
type shared struct {
	began, at time.Duration
	k         float64
}

// checkOverAdmission checks the first promise for all keys. forgotten is the number of tokens that lost owners may have
// allowed after their last backup. Owners may add no more than that. Owners and acting owners together may add
// one burst for each failure, and the shares of the fallback come on top.
func (b *bubble) checkOverAdmission(forgotten float64) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	burst := float64(b.most())
	slack := tolerance
	for key, m := range b.meters {
		byOwners, total := forgotten+slack, max(forgotten, m.outages*burst)+m.shares+slack
		if m.owners.worst() > byOwners || m.worst() > total {
			b.t.Errorf("seed %d: %s: over-admission %.2f by owners and %.2f in all; promised are %.2f and %.2f",
				b.seed, key, m.owners.worst(), m.worst(), byOwners, total)
		}
	}
}

// relayedAfter is the time within which a third node relays around a single failed link.
const relayedAfter = 10 * time.Second

// failOver is how long keys may be without an owner after a fault has begun or ended.
const failOver = 1500 * time.Millisecond

// disturb notes that a fault begins or ends now. Called with bubble.mu held.
func (b *bubble) disturb() { b.calmAt = max(b.calmAt, b.now()+failOver) }

// outOfReach says that a fault keeps a node from an owner that can decide for a key. Called with bubble.mu held.
func (b *bubble) outOfReach(n *jatah.Node, limit, key string) bool {
	if b.lossy || b.now() < b.calmAt {
		return true
	}
	// A link has two entries.
	relayed := len(b.droppedLinks) == 2 && len(b.up()) > 2 && b.now() >= b.droppedAt+relayedAfter
	if (len(b.droppedLinks) == 0 || relayed) && len(b.paused) == 0 {
		return false
	}
	if n.Inspect().Info().Lease == 0 { // its table may be old
		return true
	}
	owner, backup := ownersOf(n, limit, key)
	if l, _ := n.Lookup(limit); l.Limit().Fallback == jatah.FallbackWait && b.droppedLinks[[2]string{owner, backup}] {
		return true // no answer is confirmed
	}
	for _, h := range b.hosts {
		if l := h.life.Load(); l != nil && h.name == owner && !b.paused[owner] {
			return b.droppedLinks[[2]string{n.Name(), owner}] || l.node.Inspect().Info().Lease == 0
		}
	}
	return false
}
