package owner

import (
	"math"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// A record keeps one watermark for each node, which is that of the node's latest account. So the owner must ignore a
// delta of an older account, or a delayed copy of that delta would count twice.
func TestDeltaOfAnOlderAccountIsNotCountedAgain(t *testing.T) {
	l := newFixture(t, hundreds[0])
	o := l.owner()
	for _, step := range []struct {
		name          string
		from, account uint64
		total, used   int64
	}{
		{"the first account", 2, 1, 5, 5},
		{"the next account", 2, 2, 3, 8},
		{"a delayed copy from the first account", 2, 1, 5, 8},
		{"the first account of another node", 3, 1, 4, 12},
		{"more usage in the next account", 2, 2, 4, 13},
	} {
		// With these times, the tokens count as of their arrival.
		delta := Delta{Account: step.account, Total: step.total, RefilledAt: math.MaxInt64, Sent: math.MaxInt64}
		reply, _ := l.decide(o, Request{Op: ApplyDelta, From: step.from, Delta: delta})
		expect.Equal(t, "used after "+step.name, reply.Used, step.used)
	}
}
