package owner

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// This is the example at the top of refund.go.
func TestARefundMovesTheRefillOfLaterTakes(t *testing.T) {
	l := newLife(t, bucket.Spec{Rates: []bucket.Rate{bucket.Per(1, time.Second)}, Burst: 10})
	o := l.owner()
	step := func(pause int64, r Request, wantUsed int64) Decision {
		t.Helper()
		l.now += pause
		d, _ := l.decide(o, r)
		if d.Status != OK || d.Used != wantUsed {
			t.Fatalf("got %+v, want OK with %d tokens used", d, wantUsed)
		}
		return d
	}
	take := func(pause, n, wantUsed int64) (refund Request) {
		t.Helper()
		d := step(pause, Request{Op: Take, N: n}, wantUsed)
		return Request{Op: Refund, N: n, At: l.now, Reset: d.ResetAfter}
	}
	refundA := take(0, 4, 4)
	refundB := take(1000*ms, 3, 6)
	step(1000*ms, refundA, 2)
	take(1000*ms, 5, 6)
	step(0, refundB, 5) // only the tokens of C stay used
}
