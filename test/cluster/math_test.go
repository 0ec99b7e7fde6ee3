package clustertest

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// The formulas must hold for real limits. One token per hour is no refill that a test could see.
func TestABurstIsWhatAFullKeyServes(t *testing.T) {
	node := testnode.Start(t, jatah.Config{})
	rate := jatah.PerHour(1)
	limit, err := node.Limit(jatah.Limit{Name: "api", Rate: rate, Burst: 30})
	if err != nil {
		t.Fatal(err)
	}
	served := int64(0)
	for limit.Take(t.Context(), "k", 1).OK {
		served++
	}
	if served != 30 {
		t.Errorf("a burst of 30 serves %d at once", served)
	}
	d := limit.Take(t.Context(), "k", 7)
	if want := bucket.Recovery(7, rate); d.RetryAfter > want || d.RetryAfter < want-time.Minute {
		t.Errorf("a cost of 7 may come back in %v, the formula says %v", d.RetryAfter, want)
	}
}
