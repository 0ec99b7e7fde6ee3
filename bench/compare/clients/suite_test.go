package clients

import (
	"testing"

	"github.com/jatah-io/jatah/bench/compare/report"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestOnlyARatioAboveItsBoundFails(t *testing.T) {
	for _, c := range []struct {
		callers int
		ratio   float64
		errors  int
	}{{1, 3.9, 0}, {1, 4.1, 1}, {32, 1, 0}, {32, 1.1, 1}, {brief.callers[0], 100, 0}} {
		set := report.Set{{Case: callersCase(c.callers), Peer: node, Unit: ratioUnit, Value: c.ratio}}
		expect.Equal(t, callersCase(c.callers), len(check(set)), c.errors)
	}
}
