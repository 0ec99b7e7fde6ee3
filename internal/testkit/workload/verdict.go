package workload

import (
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/checker"
)

// verdict follows the decisions of one script. send and answer are safe for concurrent use.
type verdict struct {
	rules  map[string]*bucket.Meter // by limit
	limits map[string]jatah.Limit

	mu           sync.Mutex
	checker      checker.Checker
	keys         map[[2]string]*key // by limit and key
	falseDenials int                // denied requests of which each key was within its limit
}

type key struct {
	*checker.Key
	rule     *bucket.Meter
	admitted []checker.Admission
}

func newVerdict(t *testing.T, limits []jatah.Limit) *verdict {
	v := &verdict{rules: make(map[string]*bucket.Meter), keys: make(map[[2]string]*key)}
	v.limits = make(map[string]jatah.Limit)
	for _, l := range limits {
		v.limits[l.Name] = l
		v.rules[l.Name] = compile(t, l)
	}
	return v
}

func compile(t *testing.T, l jatah.Limit) *bucket.Meter {
	rates := l.Rates
	if rates == nil {
		rates = []bucket.Rate{l.Rate}
	}
	rule, err := bucket.Compile(bucket.Spec{Algorithm: string(l.Algorithm), Rates: rates, Burst: l.Burst})
	if err != nil {
		t.Fatal(err)
	}
	return rule
}

func (v *verdict) key(part Charge) *key {
	name := [2]string{part.Limit, part.Key}
	if v.keys[name] == nil {
		rule := v.rules[part.Limit]
		promised := rule
		if l := v.limits[part.Limit]; l.Guaranteed.Count > 0 {
			promised, _ = bucket.Parse(l.Guaranteed.String())
		}
		v.keys[name] = &key{Key: v.checker.Key(part.Key, promised), rule: rule}
	}
	return v.keys[name]
}

// send notes that a request begins. It returns the time, and whether the request leaves a key under half of its burst.
func (v *verdict) send(parts []Charge) (sent int64, near bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	sent = time.Now().UnixNano()
	for _, part := range parts {
		k := v.key(part)
		near = near || k.Balance(sent)-float64(part.Cost) < float64(k.rule.Limit())/2
		k.Send(sent, part.Cost)
	}
	return sent, near
}

// answer notes the decision of a request.
func (v *verdict) answer(parts []Charge, sent int64, passed bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	now := time.Now().UnixNano()
	before := v.checker.Excused
	for _, part := range parts {
		k := v.key(part)
		if !passed {
			k.Excuse(part.Cost) // counts the key if it is within its limit; another key of the request may be over its limit
			continue
		}
		k.Admit(now, part.Cost)
		k.admitted = append(k.admitted, checker.Admission{Sent: sent, Done: now, Cost: part.Cost})
	}
	if v.checker.Excused-before == len(parts) {
		v.falseDenials++
	}
}

// overAdmission is the deepest debt of any key, in tokens.
func (v *verdict) overAdmission() (worst float64) {
	underTotal, guarantees := map[string][]checker.Admission{}, map[string]int64{}
	for name, k := range v.keys {
		worst = max(worst, checker.OverAdmission(k.rule, k.admitted))
		if l := v.limits[name[0]]; l.Parent != "" {
			underTotal[l.Parent] = append(underTotal[l.Parent], k.admitted...)
			guarantees[l.Parent] += l.Guaranteed.Count
		}
	}
	for total, admitted := range underTotal {
		worst = max(worst, checker.OverAdmission(v.rules[total], admitted)-float64(guarantees[total]))
	}
	return worst
}
