package bucket

import (
	"math"
	"testing"
	"time"
)

func TestBurstMath(t *testing.T) {
	r, arrivals := Per(10, time.Second), Per(50, time.Second)
	if d := BurstDuration(100, r, arrivals); d != 2500*time.Millisecond {
		t.Errorf("a burst of 100 lasts %v", d)
	}
	if n := BurstRequests(100, r, arrivals); n != 125 {
		t.Errorf("it serves %d", n)
	}
	if d := Recovery(100, r); d != 10*time.Second {
		t.Errorf("it recovers in %v", d)
	}
	if d := Recovery(1, Per(3, time.Second)); d != 333333334 {
		t.Errorf("a third of a second is %d ns, rounded up", d)
	}
}

func TestBurstMathEdgeCases(t *testing.T) {
	r := Per(10, time.Second)
	if BurstDuration(100, r, r) != Never || BurstDuration(0, r, Per(1, time.Second)) != Never {
		t.Error("arrivals no faster than the rate are served for ever")
	}
	if BurstRequests(100, r, r) != math.MaxInt64 {
		t.Error("and are all served")
	}
	if BurstDuration(100, Rate{}, r) != 10*time.Second || BurstRequests(100, Rate{}, r) != 100 {
		t.Error("without refill the burst is all there is")
	}
	if Recovery(1, Rate{}) != Never || Recovery(0, Rate{}) != 0 || Recovery(math.MaxInt64, Per(1, year)) != Never {
		t.Error("recovery at the edges")
	}
	if BurstDuration(-5, r, Per(20, time.Second)) != 0 {
		t.Error("a negative burst is none")
	}
}
