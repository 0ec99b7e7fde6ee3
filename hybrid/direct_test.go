package hybrid

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// Two nodes get the same takes, charges and changes of the limit. Only one of them may use the short cut.
func TestTheShortCutDecidesLikeTheLongWay(t *testing.T) {
	for _, algorithm := range []string{"token_bucket", "fixed_window", "sliding_window", "sliding_log",
		"leaky_bucket"} {
		now, random, shortCuts := int64(1e18), rand.New(rand.NewPCG(1, 2)), 0
		cfg := Config{clock: func() int64 { return now }}
		engines := [...]*Engine{New(cfg), New(cfg)}
		var limits [2]*Limit
		for step := range 3000 {
			now += random.Int64N(int64(100 * time.Millisecond))
			key, cost := strconv.Itoa(random.IntN(3)), random.Int64N(9)
			rate := bucket.Rate{Count: 7 * random.Int64N(4), Per: time.Second}
			for i, e := range engines {
				if step%50 < 2 {
					limits[i] = defineRule(t, e, bucket.Spec{Algorithm: algorithm, Rates: []bucket.Rate{rate}})
				} else if step%37 == 0 {
					limits[i].Charge(t.Context(), key, 2*cost)
				}
			}
			var got Decision
			if limits[0].direct(&got, key, cost, now) {
				shortCuts++
			} else {
				got = takeTheLongWay(limits[0], key, cost)
			}
			if want := takeTheLongWay(limits[1], key, cost); got != want {
				t.Fatalf("%s, step %d: got %+v, want %+v", algorithm, step, got, want)
			}
		}
		if shortCuts < 1000 {
			t.Errorf("%s: only %d takes went the short cut", algorithm, shortCuts)
		}
	}
}

func defineRule(t *testing.T, e *Engine, s bucket.Spec) *Limit {
	t.Helper()
	if s.Algorithm == "leaky_bucket" {
		s.Queue = 10
	}
	rule, err := bucket.Compile(s)
	if err != nil {
		t.Fatal(err)
	}
	l, err := e.Define(Spec{Name: "api", Rate: s.Rates[0], Burst: rule.Limit(), Rule: &s})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func takeTheLongWay(l *Limit, key string, cost int64) Decision {
	var r request
	if r.init(l, key, owner.Take, cost) {
		r.start(l.e.Now(), nil)
	}
	return r.result
}
