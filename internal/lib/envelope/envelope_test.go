package envelope_test

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/envelope"
	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/scale"
)

const ms = time.Millisecond

func at(moments ...time.Duration) []envelope.Admission {
	var out []envelope.Admission
	for _, m := range moments {
		out = append(out, envelope.Admission{Sent: m, Done: m})
	}
	return out
}

func TestAnOverAdmissionLaterThanAPauseIsFound(t *testing.T) {
	all := at(0, 10*time.Second, 10*time.Second, 10*time.Second+ms, 10*time.Second+2*ms)
	e := envelope.Worst(all, 1, 2)
	expect.InRange(t, "tokens", e.Tokens, 1.998-1e-9, 1.998+1e-9)
	expect.Equal(t, "interval", []time.Duration{e.From, e.To}, []time.Duration{10_000 * ms, 10_002 * ms})
}

func TestNothingAdmittedIsNoOverAdmission(t *testing.T) {
	if e := envelope.Worst(nil, 10, 1); e.Tokens > 0 {
		t.Errorf("over-admission %+v, want none", e)
	}
}

func TestWorstIsThatOfAllIntervals(t *testing.T) {
	seed := scale.FirstSeed()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 300 {
		rate, burst := float64(1+rng.IntN(50)), float64(1+rng.IntN(5))
		all := make([]envelope.Admission, 1+rng.IntN(30))
		for i := range all {
			sent := time.Duration(rng.IntN(2000)) * ms
			all[i] = envelope.Admission{Sent: sent, Done: sent + time.Duration(rng.IntN(100))*ms}
		}
		worst := math.Inf(-1)
		for _, from := range all {
			for _, to := range all {
				n := 0.0
				for _, a := range all {
					if a.Sent >= from.Sent && a.Done <= to.Done {
						n++
					}
				}
				if n == 0 || to.Done < from.Sent {
					continue
				}
				worst = max(worst, n-rate*(to.Done-from.Sent).Seconds()-burst)
			}
		}
		if got := envelope.Worst(all, rate, burst).Tokens; math.Abs(got-worst) > 1e-6 {
			t.Fatalf("Worst(%v, %v, %v) = %v, want %v", all, rate, burst, got, worst)
		}
	}
}
