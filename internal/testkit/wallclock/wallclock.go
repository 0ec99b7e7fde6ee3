// Package wallclock lets a test set the wall clock that nodes and clients follow.
package wallclock

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// Replace gives a new wall clock to the nodes, rule sets and clients that are made from now on, until the next call or
// the end of the test. So the test must not be parallel.
//
// step moves that clock while time.Now stays as it is. A step forward is what a process sees of a suspension.
func Replace(tb testing.TB) (step func(time.Duration)) {
	var offset atomic.Int64
	before := clock.Wall
	clock.Wall = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
	tb.Cleanup(func() { clock.Wall = before })
	return func(d time.Duration) { offset.Add(int64(d)) }
}
