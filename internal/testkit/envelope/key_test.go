package envelope

import (
	"testing"
	"time"
)

func TestEachNodeHasOneShareInEachOutage(t *testing.T) {
	var k Key
	take := func(node string, n int, want float64) {
		t.Helper()
		for range n {
			k.Add(node, Admission{}, true, true)
		}
		if got := k.BeyondShares(10, 10, 3).Tokens; got != want {
			t.Errorf("after %d more at %s: an excess of %v, want %v", n, node, got, want)
		}
	}
	take("a", 4, 0)
	take("b", 4, 0)
	k.Add("a", Admission{}, false, false) // the owner answers
	take("a", 4, 0)
	k.Add("b", Admission{}, false, true)
	take("b", 1, 1)
}

func TestUncopiedIsWhatOwnersAdmittedAroundTheLoss(t *testing.T) {
	var k Key
	for at := time.Duration(0); at < 3*time.Second; at += 100 * time.Millisecond {
		k.Add("a", Admission{at, at}, true, false)
		k.Add("b", Admission{at, at}, true, true)
	}
	for burst, want := range map[float64]float64{100: 8, 5: 5} {
		if got := k.Uncopied(time.Second, time.Second, burst); got != want {
			t.Errorf("burst %v: %v tokens, want %v", burst, got, want)
		}
	}
}
