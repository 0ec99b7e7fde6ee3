package clustertest

import (
	"errors"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestTakeAllTellsBadInput(t *testing.T) {
	n := testnode.Start(t, jatah.Config{}, jatah.Limit{Name: "api", Rate: jatah.PerDay(1), Burst: 5})
	api := limiterAt(n, "api")
	good := jatah.Request{Limiter: api, Key: "u", Cost: 1}
	for want, bad := range map[error]jatah.Request{
		jatah.ErrInvalid:       {Key: "u", Cost: 1},
		hybrid.ErrKeyEmpty:     {Limiter: api, Cost: 1},
		hybrid.ErrKeyTooLong:   {Limiter: api, Key: string(make([]byte, jatah.MaxKey+1)), Cost: 1},
		hybrid.ErrNegativeCost: {Limiter: api, Key: "u", Cost: -1},
	} {
		r := n.TakeAll(t.Context(), []jatah.Request{good, bad})
		expect.Has(t, "TakeAll", r, expect.Values{"OK": false, "Err": want})
		expect.Is(t, "the good request", r.Decisions[0].Err, nil)
		expect.Is(t, "the bad request", r.Decisions[1].Err, want)
		expect.Is(t, "Batch", n.Batch(t.Context(), []jatah.Request{bad})[0].Err, want)
	}
	if d := n.Batch(t.Context(), []jatah.Request{{Limiter: api, Key: "u"}})[0]; d.Remaining != 5 {
		t.Errorf("after bad input: got %v, want 5 left", d)
	}
	err := (jatah.Limit{Name: "a", Rate: jatah.PerDay(1), Parent: "a"}).Validate()
	if !errors.Is(err, jatah.ErrInvalidLimit) {
		t.Errorf("its own parent: got %v, want ErrInvalidLimit", err)
	}
}
