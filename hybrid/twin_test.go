package hybrid

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/judge"
)

// twin is one exact bucket for a key of the world's limit. It sees each simNode.take.
type twin struct {
	*judge.Key
	all  []judge.Admission
	used int64 // tokens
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
		w.twins[key] = &twin{Key: w.judge.Key(key, w.rule(w.spec))}
	}
	return w.twins[key]
}

// take begins a take of the world's limit. The key's twin sees the decision before then does.
func (n *simNode) take(key string, cost int64, then func(Decision)) {
	w, x, asked := n.w, n.w.twin(key), worldEpoch+n.w.now
	w.offered++
	x.Send(asked, cost)
	n.begin(n.limit, key, cost, func(d Decision) {
		now := worldEpoch + w.now
		w.sources[d.Source]++
		if w.slowest = max(w.slowest, now-asked); errors.Is(d.Err, ErrUndecided) {
			w.undecided++
		}
		switch {
		case d.OK:
			x.Admit(now, cost)
			x.all, x.used = append(x.all, judge.Admission{Asked: asked, Answered: now, Cost: cost}), x.used+cost
		case d.Err == nil && d.Source <= SourceOwner:
			x.Refuse(now, cost, d.RetryAfter, n.name+" at "+time.Duration(w.now).String())
		case now > asked && w.loss > 0: // the owner may have counted it, and not have heard yet that it failed
			w.after(int64(w.rule(w.spec).Memory()), func() { x.Excuse(cost) })
		default:
			x.Excuse(cost)
		}
		then(d)
	})
}

func lastOf[T any](list []T) T { return list[len(list)-1] }

func (n *simNode) decides(key string) bool {
	_, partition := n.e.place(n.w.spec.Name, key)
	p, ok := n.e.owner.Store.Lock(partition, n.e.Now())
	defer p.Unlock()
	return ok || n.e.owner.Store.DecidesEarly(p, n.e.Now(), n.w.spec.Name, key, false)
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
