package life

import (
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/checker"
)

// verdict follows the decisions of one class. send and answer are safe for concurrent use.
type verdict struct {
	rules map[string]*bucket.Rule // by limit

	mu       sync.Mutex
	judge    checker.Checker
	keys     map[[2]string]*key // by limit and key
	waited   int
	innocent int // refused requests of which each key was innocent
}

type key struct {
	*checker.Key
	rule     *bucket.Rule
	admitted []checker.Admission
}

func newVerdict(t *testing.T, limits []jatah.Limit) *verdict {
	v := &verdict{rules: make(map[string]*bucket.Rule), keys: make(map[[2]string]*key)}
	for _, l := range limits {
		rule, err := bucket.Compile(bucket.Spec{Algorithm: l.Algorithm, Rates: []bucket.Rate{l.Rate}, Burst: l.Burst})
		if err != nil {
			t.Fatal(err)
		}
		v.rules[l.Name] = rule
	}
	return v
}

func (v *verdict) key(part jatah.Request) *key {
	name := [2]string{part.Limit, part.Key}
	if v.keys[name] == nil {
		rule := v.rules[part.Limit]
		v.keys[name] = &key{Key: v.judge.Key(part.Key, rule), rule: rule}
	}
	return v.keys[name]
}

// send notes that a request begins, and returns the time.
func (v *verdict) send(parts []jatah.Request) (asked int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	asked = time.Now().UnixNano()
	for _, part := range parts {
		v.key(part).Send(asked, part.Cost)
	}
	return asked
}

// answer notes the decision of a request.
func (v *verdict) answer(parts []jatah.Request, asked int64, passed bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now().UnixNano()
	if now > asked {
		v.waited++
	}
	before := v.judge.Excused
	for _, part := range parts {
		k := v.key(part)
		if !passed {
			k.Excuse(part.Cost) // counts the key if it is innocent; another key of the request may be guilty
			continue
		}
		k.Admit(now, part.Cost)
		k.admitted = append(k.admitted, checker.Admission{Sent: asked, Done: now, Cost: part.Cost})
	}
	if v.judge.Excused-before == len(parts) {
		v.innocent++
	}
}

// excess is the deepest debt of any key, in tokens.
func (v *verdict) excess() (worst float64) {
	for _, k := range v.keys {
		worst = max(worst, checker.OverAdmission(k.rule, k.admitted))
	}
	return worst
}

func TestTheVerdictFindsBrokenPromises(t *testing.T) {
	v := newVerdict(t, []jatah.Limit{{Name: "daily", Rate: jatah.PerDay(10)}})
	decide := func(passed bool, cost int64, keys ...string) {
		var parts []jatah.Request
		for _, k := range keys {
			parts = append(parts, jatah.Request{Limit: "daily", Key: k, Cost: cost})
		}
		v.answer(parts, v.send(parts), passed)
	}
	decide(true, 10, "spent")
	decide(false, 1, "spent", "new")
	if v.innocent != 0 || v.excess() != 0 {
		t.Errorf("after right decisions: %d innocent refused, excess %v", v.innocent, v.excess())
	}
	decide(false, 1, "new")
	decide(true, 1, "spent")
	if v.innocent != 1 || v.excess() < 0.9 {
		t.Errorf("after wrong decisions: %d innocent refused, excess %v; want 1 and 1", v.innocent, v.excess())
	}
}
