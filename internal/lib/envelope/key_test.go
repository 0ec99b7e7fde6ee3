package envelope_test

import (
	"math"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/envelope"
)

// A share is 4 tokens, and each acting owner has 10.
func TestEachNodeHasOneShareInEachOutage(t *testing.T) {
	var k envelope.Key
	take := func(node string, at time.Duration, n int, want float64) {
		t.Helper()
		for range n {
			k.Add(node, envelope.Admission{Sent: at, Done: at}, true, true)
		}
		if got := k.BeyondShares(9, 10, 3).Tokens; math.Abs(got-want) > 1e-6 {
			t.Errorf("after %d more at %s: an over-admission of %v, want %v", n, node, got, want)
		}
	}
	take("a", 0, 24, 0)
	take("b", 0, 4, 0)
	k.Add("a", envelope.Admission{}, false, false) // the owner answers
	take("a", 0, 4, 0)
	k.Add("b", envelope.Admission{}, false, true)
	take("b", 0, 1, 1)
	take("a", envelope.FailoverWindow, 4, 1)
	take("a", envelope.FailoverWindow, 2, 2)
}

// The old owner, the acting owner and the new owner each admit a burst of 10. The table allows two, and a share of 4.
func TestOneFailureAddsOneBurstInTotal(t *testing.T) {
	var k envelope.Key
	for i := range 30 {
		k.Add("a", envelope.Admission{}, true, i/10 == 1)
	}
	if got := k.BeyondTotal(1, 10, 3, envelope.Tolerance{Tokens: 10}).Tokens; got != 6 {
		t.Errorf("an over-admission of %v, want 6", got)
	}
}

func TestUnreplicatedIsWhatOwnersAdmittedAroundTheLoss(t *testing.T) {
	const gap = 100 * time.Millisecond
	var k envelope.Key
	for at := time.Duration(0); at < 2*time.Second+envelope.Lease; at += gap {
		k.Add("a", envelope.Admission{Sent: at, Done: at}, true, false)
		k.Add("b", envelope.Admission{Sent: at, Done: at}, true, true)
	}
	const around = float64((envelope.ReplicationLag+envelope.Lease)/gap + 1) // both ends count
	for burst, want := range map[float64]float64{100: around, 5: 5} {
		if got := k.Unreplicated(time.Second, time.Second, burst); got != want {
			t.Errorf("burst %v: %v tokens, want %v", burst, got, want)
		}
	}
}
