package clustertest

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/envelope"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func reserving(t *testing.T) *jatah.Limiter {
	node := testnode.Start(t, jatah.Config{})
	return testnode.Limit(t, node, jatah.Limit{Name: "api", Rate: jatah.PerSecond(40), Burst: 80})
}

// Once the first reservation is cancelled, the refill goes to the second one. Only its rest may come back.
func TestASecondCancelGivesBackOnlyWhatHasNotRefilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ctx := reserving(t), t.Context()
		first, _ := l.Reserve(ctx, "k", 40, 0)
		second, _ := l.Reserve(ctx, "k", 40, 0)
		first.Cancel(ctx)
		time.Sleep(800 * time.Millisecond)
		if d := l.Take(ctx, "k", 72); !d.OK {
			t.Fatal(d)
		}
		if second.Cancel(ctx); l.Take(ctx, "k", 0).Remaining != 8 {
			t.Errorf("%v, want 8", l.Take(ctx, "k", 0))
		}
	})
}

// Up to six reservations are open at a time. The takes that stay must keep to the limit.
func TestRandomCancelsKeepToTheLimit(t *testing.T) {
	for i := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			l, ctx, start := reserving(t), t.Context(), time.Now()
			rng := rand.New(rand.NewPCG(*firstSeed+i, 7))
			var open []jatah.Reservation
			var kept []envelope.Admission
			for range 6 {
				if r, d := l.Reserve(ctx, "k", 1+rng.Int64N(30), 0); d.OK {
					open = append(open, r)
				}
			}
			takeAll := func() {
				for l.Take(ctx, "k", 1).OK {
					kept = append(kept, envelope.Admission{Sent: time.Since(start), Done: time.Since(start)})
				}
			}
			for len(open) > 0 {
				time.Sleep(time.Duration(rng.Int64N(int64(300 * time.Millisecond))))
				if rng.IntN(3) == 0 {
					takeAll()
				}
				j := rng.IntN(len(open))
				open[j].Cancel(ctx)
				open = slices.Delete(open, j, j+1)
			}
			takeAll()
			if x := envelope.WorstExcess(kept, 40, 80); x.Tokens > 1e-3 || len(kept) < 80 {
				t.Errorf("seed %d: %d passed, and the excess is %+v", *firstSeed+i, len(kept), x)
			}
		})
	}
}
