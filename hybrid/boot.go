//go:build linux || darwin

package hybrid

import "time"

// bootClock shows how long the machine was suspended, which Go's monotonic clock does not count on Linux and macOS.
type bootClock struct {
	boot, mono time.Duration
}

// newBootClock reads both clocks as close together as it can. A gap between the readings would look like sleep.
func newBootClock() bootClock {
	const near, tries = 100 * time.Microsecond, 10
	var c bootClock
	var apart time.Duration // the gap of the best try
	for i := range tries {
		before := clock(awakeClock)
		boot := clock(totalClock)
		mono := clock(awakeClock)
		if d := mono - before; i == 0 || d < apart {
			c = bootClock{boot: boot, mono: mono}
			apart = d
		}
		if apart < near {
			break
		}
	}
	return c
}

// suspended is how long the machine slept since the last call.
func (c *bootClock) suspended() time.Duration {
	now := newBootClock()
	slept := (now.boot - c.boot) - (now.mono - c.mono)
	*c = now
	if slept < 10*time.Millisecond { // the noise of reading two clocks
		return 0
	}
	return slept
}
