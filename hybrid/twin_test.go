package hybrid

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/fallback"
	"github.com/jatah-io/jatah/internal/testkit/judge"
	"github.com/jatah-io/jatah/internal/testkit/longer"
)

// twin is one exact bucket for a key of the world's limit. It sees each simNode.take.
type twin struct {
	*judge.Key
	all, owned  []judge.Admission // owned: by an owner or on credit, not by fallback
	used        int64             // tokens
	shares      map[*Engine]shareTwin
	beyondShare float64                         // the most that a node has let in beyond its share
	pools       map[*Engine][][]judge.Admission // what each stand-in has let in, outage by outage

	unshared []judge.Admission // by an owner, on credit or by an acting owner
	failures float64           // see noteFailure
	failedAt int64             // the last sign of a failure
	overlap  int64             // for how long two nodes have decided

	tenures []uint32 // of the owners so far
	owner   *simNode
	process uint64  // of owner
	lost    float64 // owners

	cutOff     map[*Engine]bool // the nodes that have spent credit since they last reached the owner
	unreported float64          // the most tokens that such nodes may have spent, over all cuts
}

func (w *world) rule(s Spec) *bucket.Rule {
	compiled, err := s.compile()
	if err != nil {
		w.t.Fatal(err)
	}
	return compiled.rule
}

func (w *world) twin(key string) *twin {
	if w.twins[key] == nil {
		w.twins[key] = &twin{Key: w.judge.Key(key, w.rule(w.spec)), shares: map[*Engine]shareTwin{},
			pools: map[*Engine][][]judge.Admission{}, cutOff: map[*Engine]bool{}}
	}
	return w.twins[key]
}

// take begins a take of the world's limit. The key's twin sees the decision before then does.
func (n *simNode) take(key string, cost int64, then func(Decision)) {
	decided := n.offer(key, cost)
	n.begin(n.limit, key, cost, func(d Decision) {
		decided(d)
		then(d)
	})
}

// offer shows a request to the key's twin. Pass its decision to the result.
func (n *simNode) offer(key string, cost int64) func(Decision) {
	w, x, asked := n.w, n.w.twin(key), worldEpoch+n.w.now
	w.offered++
	x.Send(asked, cost)
	return func(d Decision) {
		now, byOwner := worldEpoch+w.now, d.Err == nil && d.Source <= SourceOwner
		w.sources[d.Source]++
		if w.slowest = max(w.slowest, now-asked); errors.Is(d.Err, ErrUndecided) {
			w.undecided++
		}
		switch a := (judge.Admission{Asked: asked, Answered: now, Cost: cost}); {
		case d.OK:
			x.Admit(now, cost)
			if x.all, x.used = append(x.all, a), x.used+cost; byOwner {
				x.owned, x.unshared = append(x.owned, a), append(x.unshared, a)
				x.noteCut(n)
			} else if n.standIn != "" {
				x.notePool(w.named(n.standIn), a)
			} else if d.Source == SourceShare {
				x.noteShare(n, key, cost)
			}
		case byOwner:
			x.Refuse(now, cost, d.RetryAfter, n.name+" at "+time.Duration(w.now).String())
		case now > asked && w.loss > 0: // the owner may have counted it, and not have heard yet that it failed
			w.after(int64(w.rule(w.spec).Memory()), func() { x.Excuse(cost) })
		default:
			x.Excuse(cost)
		}
	}
}

// noteCut notes a node that spends credit while it is cut off from the owner. The owner cannot hear of those tokens,
// nor of those from just before the cut, and gives them to others. The guarantees allow the node's standing credit.
func (x *twin) noteCut(n *simNode) {
	if x.owner == nil || n.reaches(x.owner) {
		delete(x.cutOff, n.e)
		return
	}
	if !x.cutOff[n.e] {
		credit, _ := n.w.spec.StandingCredit(len(n.e.members.Routes().Sharers))
		x.cutOff[n.e] = true
		x.unreported += float64(credit)
	}
}

// notePool notes what a stand-in has let in. It must keep the whole limit, until it was idle for a whole outage.
func (x *twin) notePool(standIn *simNode, a judge.Admission) {
	pools := x.pools[standIn.e]
	if len(pools) == 0 || a.Asked > lastOf(lastOf(pools)).Answered+int64(fallback.StandInFor) {
		pools = append(pools, nil)
	}
	pools[len(pools)-1] = append(lastOf(pools), a)
	x.pools[standIn.e] = pools
	x.unshared = append(x.unshared, a)
	lasted := x.noteFailure(a.Answered)
	if o := x.owner; o != nil && o.alive && o.process == x.process && !o.paused {
		x.overlap += lasted
	}
}

// noteFailure notes a sign of a failure: an acting owner decides, or an owner is lost. Signs less than StandInFor apart
// belong to one failure. It returns the time since the previous sign of the same failure.
func (x *twin) noteFailure(now int64) (lasted int64) {
	lasted, x.failedAt = now-x.failedAt, now
	if lasted > int64(fallback.StandInFor) {
		x.failures++
		return 0
	}
	return lasted
}

func lastOf[T any](list []T) T { return list[len(list)-1] }

// beyondPool returns the most that a stand-in has let in beyond the limit.
func (x *twin) beyondPool(rule *bucket.Rule) (worst float64) {
	for _, pools := range x.pools {
		for _, pool := range pools {
			worst = max(worst, judge.Excess(rule, pool))
		}
	}
	return worst
}

// shareTwin is what one node has let in by fallback since an owner last answered it.
type shareTwin struct {
	heardAt, last int64
	k, used       float64
}

func (x *twin) noteShare(n *simNode, key string, cost int64) {
	w, entry, k := n.w, n.limit.credit.Find(key), float64(len(n.e.members.Routes().Sharers))
	if entry == nil {
		return // only a busy key tells when its owner answered
	}
	if k == 2 && n.e.members.WithoutLease(n.e.Now()) >= pairPatience {
		k = 1
	}
	s := x.shares[n.e]
	heardAt := cmp.Or(entry.Balance(0).AsOf, n.answeredAt[n.ownerOf(w.spec.Name, key)])
	if s.heardAt != heardAt || s.k != k {
		s = shareTwin{heardAt: heardAt, k: k}
	}
	rate := w.spec.rates()[0]
	perNs, burst := float64(rate.Count)/float64(rate.Per)/k, math.Ceil(float64(w.spec.Capacity())/k)
	if r := w.spec; r.Algorithm != "" { // two windows may touch, and each is rounded up
		perNs, burst = max(perNs+1/float64(rate.Per), float64(r.BurstRate.Count)/float64(sec)/k), 2*burst
	}
	s.used, s.last = max(0, s.used-float64(w.now-s.last)*perNs)+float64(cost), w.now
	x.shares[n.e], x.beyondShare = s, max(x.beyondShare, s.used-burst)
}

// watchOwners counts the owners that each key loses. With single, two nodes must never decide for one key.
func (w *world) watchOwners(single bool) {
	w.every(23*ms, func() {
		for _, key := range w.keys {
			x, deciders := w.twin(key), 0
			for _, n := range w.alive() {
				if tenure, ok := n.decides(key); ok {
					deciders++
					x.noteOwner(n, tenure)
				}
			}
			if single && deciders > 1 {
				w.t.Fatalf("at %d ms %d nodes decide for %s", w.now/ms, deciders, key)
			}
		}
	})
}

func (n *simNode) decides(key string) (tenure uint32, ok bool) {
	_, partition := n.e.place(n.w.spec.Name, key)
	p, ok := n.e.owner.Store.Lock(partition, n.e.Now())
	defer p.Unlock()
	tenure, _ = p.Write()
	return tenure, ok || n.e.owner.Store.DecidesEarly(p, n.e.Now(), n.w.spec.Name, key, false)
}

// noteOwner counts the last owner as lost, unless it was able to hand over to n.
func (x *twin) noteOwner(n *simNode, tenure uint32) {
	if slices.Contains(x.tenures, tenure) {
		return
	}
	if o := x.owner; o != nil {
		member := slices.Contains(n.e.members.Routes().Sharers, o.name) || o.e.leaving.Load()
		if o == n || !member || !o.alive || o.process != x.process || o.paused || !o.reaches(n) {
			x.lost++
			x.noteFailure(worldEpoch + n.w.now)
		}
	}
	x.tenures, x.owner, x.process = append(x.tenures, tenure), n, n.process
}

// verifyFaults is verify with a bound for each cause. Owners may allow extra tokens beyond the limit, and perLoss more
// for each lost owner: see watchOwners. A node that is cut off may add its standing credit: see noteCut.
// By fallback, a node may add its share, and a stand-in its pool. Owners and acting owners together may add only one
// burst for each failure, and the rate while two nodes decide. With the shares, that is the total of guarantees.md.
func (w *world) verifyFaults(extra, perLoss float64) {
	w.t.Helper()
	for key, x := range w.twins {
		rule := w.rule(w.spec)
		most := extra + perLoss*x.lost + x.unreported
		if got := judge.Excess(rule, x.owned); got > most+1e-6 {
			w.t.Errorf("owners allowed %.2f too much of %s, want at most %.2f with %v lost", got, key, most, x.lost)
		}
		failures := max(x.failures, x.lost)
		total := extra + x.unreported + failures*float64(rule.Limit()) + rule.PerSecond()*float64(x.overlap)/float64(sec)
		if got := judge.Excess(rule, x.unshared); got > total+1e-6 {
			w.t.Errorf("owners and acting owners allowed %.2f too much of %s, want at most %.2f after %v failures",
				got, key, total, failures)
		}
		if x.beyondShare > 1e-6 || w.spec.Fallback == FallbackWait && len(x.all) > len(x.owned) {
			w.t.Errorf("a node let in %.2f of %s beyond its share", x.beyondShare, key)
		}
		if got := x.beyondPool(rule); got > 1e-6 {
			w.t.Errorf("a stand-in let in %.2f of %s beyond the limit", got, key)
		}
	}
	if w.judge.Refused > 0 {
		w.t.Error(&w.judge)
	}
}

// excess is the most tokens that any key has got beyond the limit.
func (w *world) excess() (worst float64) {
	for _, key := range slices.Sorted(maps.Keys(w.twins)) {
		worst = max(worst, judge.Excess(w.rule(w.spec), w.twins[key].all))
	}
	return worst
}

// verify looks at both promises: no key has got more than most tokens too many, and no owner has refused an innocent.
func (w *world) verify(most float64) {
	w.t.Helper()
	if got := w.excess(); got > most+1e-6 {
		w.t.Errorf("%.2f tokens passed beyond the limit, want at most %.2f", got, most)
	}
	if w.judge.Refused > 0 {
		w.t.Error(&w.judge)
	}
}

func TestAWorldReplaysFromItsSeed(t *testing.T) {
	longer.Only(t)
	play := func() string {
		w := newWorld(t, *firstSeed, 5, testSpec(20, 20), 20).start(4)
		w.loss = 0.1
		w.load(500, 4, func() bool { return true })
		for _, fault := range "jsrpl" {
			w.strike(fault, 4)
			w.sleep(4 * sec)
		}
		return fmt.Sprint(w.seq, w.messages, w.sources, w.excess())
	}
	if first, second := play(), play(); first != second {
		t.Errorf("one seed gave %s and then %s", first, second)
	}
}
