package bucket

import (
	"math"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestBurstMathEdgeCases(t *testing.T) {
	r := Per(10, time.Second)
	expect.Equal(t, "BurstDuration at the rate", BurstDuration(100, r, r), Never)
	expect.Equal(t, "BurstDuration below the rate", BurstDuration(0, r, Per(1, time.Second)), Never)
	expect.Equal(t, "BurstDuration without refill", BurstDuration(100, Rate{}, r), 10*time.Second)
	expect.Equal(t, "BurstDuration of a negative burst", BurstDuration(-5, r, Per(20, time.Second)), 0)
	expect.Equal(t, "BurstRequests at the rate", BurstRequests(100, r, r), math.MaxInt64)
	expect.Equal(t, "BurstRequests without refill", BurstRequests(100, Rate{}, r), 100)
	expect.Equal(t, "Recovery, rounded up", Recovery(1, Per(3, time.Second)), 333333334)
	expect.Equal(t, "Recovery without refill", Recovery(1, Rate{}), Never)
	expect.Equal(t, "Recovery of no tokens", Recovery(0, Rate{}), 0)
	expect.Equal(t, "Recovery that overflows", Recovery(math.MaxInt64, Per(1, year)), Never)
}
