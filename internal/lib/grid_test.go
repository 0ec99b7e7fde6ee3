package lib_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestWaitsEndOnTheGrid(t *testing.T) {
	for _, c := range []struct{ at, next, nearest time.Duration }{
		{0, 100, 100}, {3, 97, 97}, {90, 10, 110}, {200, 100, 100}, {1251, 49, 149},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := clock.NewGrid()
			time.Sleep(c.at)
			expect.Equal(t, "Next", g.Next(100), c.next)
			expect.Equal(t, "Nearest", g.Nearest(100), c.nearest)
			expect.Equal(t, "Nearest without an origin", clock.Grid{}.Nearest(100), 100)
		})
	}
}

func TestRestartMovesAllCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := clock.NewGrid()
		copied := g
		time.Sleep(7 * time.Nanosecond)
		g.Restart()
		time.Sleep(30 * time.Nanosecond)
		expect.Equal(t, "Next", copied.Next(100), 70)
	})
}

func TestRoundUpNeverShortensATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := clock.NewGrid()
		copied := g
		time.Sleep(130)
		expect.Equal(t, "before SetStep", copied.RoundUp(5), 5)
		g.SetStep(50)
		for timeout, want := range map[time.Duration]time.Duration{5: 20, 20: 20, 21: 70, 1000: 1020} {
			expect.Equal(t, "rounded up from "+timeout.String(), copied.RoundUp(timeout), want)
		}
	})
}

func TestEarliestIgnoresTimesThatAreNotSet(t *testing.T) {
	expect.Equal(t, "of some", clock.Earliest(0, 7, 0, 3, 5, 0), 3)
	expect.Equal(t, "of none", clock.Earliest(0, 0), 0)
}
