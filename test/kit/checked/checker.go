package checked

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/envelope"
	"github.com/jatah-io/jatah/test/kit/checker"
	"github.com/jatah-io/jatah/test/kit/limittest"
	"github.com/jatah-io/jatah/test/kit/testnode"
)

// The checker of a cluster verifies the first promise: never more than the limit. For the second one see Users.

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

// Take asks for cost tokens at one host, waits for the decision and tells the checker.
func (h *Host) Take(key string, cost int64) (d jatah.Decision) {
	cc, l := h.Cluster, h.life.Load()
	if l == nil {
		return d
	}
	begin, ready := cc.Now(), testnode.Decides(l.node)
	d = l.lim.Take(context.Background(), key, cost)
	mustDecide := ready && cc.Limit.Fallback != jatah.FallbackWait
	if mustDecide && errors.Is(d.Err, jatah.ErrUnavailable) {
		cc.Problem("%s is ready and cannot decide a request", h.Name)
	}
	cc.decided(h, l, key, cost, d, cc.Now()-begin)
	return d
}

func (cc *Cluster) decided(h *Host, l *life, key string, cost int64, d jatah.Decision, took time.Duration) {
	if h.life.Load() != l {
		return // the process is gone: nobody gets this answer
	}
	switch {
	case errors.Is(d.Err, jatah.ErrClosed): // it left in this very moment
		return
	case d.Err != nil && (d.OK || !errors.Is(d.Err, jatah.ErrUnavailable)):
		cc.Problem("%s: decision: %v", h.Name, d.Err)
	case d.RetryAfter < 0 || d.ResetAfter < 0 || d.Remaining < 0 || d.Remaining > cc.rule.Limit(),
		d.OK != (d.RetryAfter == 0):
		cc.Problem("%s: impossible decision %+v", h.Name, d)
	}
	cc.mu.Lock()
	defer cc.mu.Unlock()
	cc.offered++
	cc.bySource[d.Source]++
	cc.Slowest = max(cc.Slowest, took)
	if d.OK && cost > 0 {
		cc.admit(l, key, cost, d.Source, took)
	}
	if d.Source == jatah.SourceOwner {
		delete(cc.spells, spell{l, key})
	}
	if cc.OnDecision != nil {
		cc.OnDecision(h, key, d)
	}
}

// admit tells the checker of tokens that passed. Called with cc.mu held.
func (cc *Cluster) admit(l *life, key string, cost int64, source jatah.Source, took time.Duration) {
	m := cc.meter(key)
	if m.admit(took, cost); source == jatah.SourceFallback {
		cc.allowShare(l, key)
	} else {
		m.owners.admit(took, cost)
	}
}

func (cc *Cluster) meter(key string) *meter {
	m := cc.meters[key]
	if m == nil {
		m = &meter{rule: cc.rule, owners: &meter{rule: cc.rule}}
		cc.meters[key] = m
	}
	return m
}

// Admitted returns the tokens that were allowed for a key so far.
func (cc *Cluster) Admitted(key string) int64 {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	return cc.meter(key).admitted
}

// OverAdmission is the worst that the checker saw, over all keys.
func (cc *Cluster) OverAdmission() (x float64) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	for _, m := range cc.meters {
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
// K is 1 for one of two members that has no lease. Called with cc.mu held.
func (cc *Cluster) allowShare(l *life, key string) {
	last, ok := cc.spells[spell{l, key}]
	if ok && last.at == cc.Now() {
		return
	}
	info, m := l.node.Inspect().Info(), cc.meter(key)
	k := sharers(info)
	if k == 2 && info.Lease == 0 {
		k = 1
	}
	if ok {
		m.shares += PerSecond(cc.Limit) * (cc.Now() - last.at).Seconds() / k
	}
	if !ok || k < last.k {
		m.shares += math.Ceil(float64(cc.rule.Limit()) / k)
	}
	if !ok {
		last.began = cc.Now()
	}
	if cc.Now() < last.began+envelope.FailoverWindow {
		cc.allowPools(m)
	}
	cc.spells[spell{l, key}] = shared{last.began, cc.Now(), k}
}

// allowPools counts the outages of a key, and adds r while an acting owner may decide beside another node.
func (cc *Cluster) allowPools(m *meter) {
	if gap := cc.Now() - m.pooledAt; m.pooledAt != 0 && gap < envelope.FailoverWindow {
		m.shares += PerSecond(cc.Limit) * gap.Seconds()
	} else {
		m.outages++
	}
	m.pooledAt = cc.Now()
}

// shared is the first and the last admission of a spell.
type shared struct {
	began, at time.Duration
	k         float64
}

// CheckOverAdmission checks the first promise for all keys. forgotten is the number of tokens that lost owners may have
// allowed after their last backup. Owners may add no more than that. Owners and acting owners together may add
// one burst for each failure, and the shares of the fallback come on top.
func (cc *Cluster) CheckOverAdmission(forgotten float64) {
	cc.T.Helper()
	cc.mu.Lock()
	defer cc.mu.Unlock()
	burst := float64(cc.rule.Limit())
	slack := Tolerance
	for key, m := range cc.meters {
		byOwners, total := forgotten+slack, max(forgotten, m.outages*burst)+m.shares+slack
		if m.owners.worst() > byOwners || m.worst() > total {
			cc.T.Errorf("seed %d: %s: over-admission %.2f by owners and %.2f in all; promised are %.2f and %.2f",
				cc.Seed, key, m.owners.worst(), m.worst(), byOwners, total)
		}
	}
}

// FailoverTime is how long keys may be without an owner after a fault has begun or ended. The lease of the old
// owner expires, and then an election, a new view and the handoffs follow.
const FailoverTime = envelope.Lease + 500*time.Millisecond

// disturb notes that a fault begins or ends now. Called with cc.mu held.
func (cc *Cluster) disturb() { cc.calmAt = max(cc.calmAt, cc.Now()+FailoverTime) }

// outOfReach says that a fault keeps a node from an owner that can decide for a key. Called with cc.mu held.
func (cc *Cluster) outOfReach(n *jatah.Node, limit, key string) bool {
	if cc.Now() < cc.calmAt {
		return true
	}
	if len(cc.droppedLinks) == 0 {
		return false
	}
	if n.Inspect().Info().Lease == 0 { // its table may be old
		return true
	}
	owner, backup := limittest.OwnersOf(n, limit, key)
	if l, _ := n.Lookup(limit); l.Limit().Fallback == jatah.FallbackWait && cc.droppedLinks[[2]string{owner, backup}] {
		return true // no answer is confirmed
	}
	for _, h := range cc.Hosts {
		if l := h.life.Load(); l != nil && h.Name == owner {
			return cc.droppedLinks[[2]string{n.Name(), owner}] || l.node.Inspect().Info().Lease == 0
		}
	}
	return false
}

// CheckCalm checks that all decisions were made from escrow or by the owner, and that none went beyond the limit.
func (cc *Cluster) CheckCalm(what string) {
	cc.T.Helper()
	if x := cc.OverAdmission(); x > Tolerance {
		cc.T.Errorf("seed %d: %s: %.3f tokens beyond the limit", cc.Seed, what, x)
	}
	cc.mu.Lock()
	defer cc.mu.Unlock()
	for src, n := range cc.bySource {
		if limittest.IsFallback(src) {
			cc.T.Errorf("seed %d: %s: %d of %d decisions by %v, want none", cc.Seed, what, n, cc.offered, src)
		}
	}
}

// ruleOf returns the exact rule of a limit with one rate. Package bucket tests its arithmetic.
func ruleOf(t *testing.T, l jatah.Limit) *bucket.Rule {
	t.Helper()
	rule, err := bucket.Compile(bucket.Spec{Algorithm: string(l.Algorithm), Rates: []jatah.Rate{l.Rate}, Burst: l.Burst,
		Queue: l.Queue})
	if err != nil {
		t.Fatal(err)
	}
	return rule
}

// PerSecond returns the rate of a limit in tokens a second.
func PerSecond(l jatah.Limit) float64 { return float64(l.Rate.Count) / l.Rate.Per.Seconds() }
