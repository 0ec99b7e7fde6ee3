package limittest

import (
	"bytes"
	"time"

	"github.com/jatah-io/jatah"
)

// SlowSync is a SyncInterval that makes idle time cheap, for tests that wait for a long timer.
const SlowSync = 500 * time.Millisecond

// Monthly is a rate of n tokens in 30 days.
func Monthly(n int64) jatah.Rate { return jatah.Per(n, 30*24*time.Hour) }

// Slow is a limit of n tokens of which none comes back during a test.
func Slow(n int64, mode jatah.Mode, fb jatah.Fallback) jatah.Limit {
	return jatah.Limit{Name: "api", Rate: jatah.PerDay(1), Burst: n, Mode: mode, Fallback: fb}
}

// Permits is a concurrency limit named "jobs".
func Permits(most int64, ttl time.Duration) jatah.Limit {
	return jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: most, TTL: ttl}
}

// Secret returns a cluster secret that repeats one byte.
func Secret(c byte) []byte { return bytes.Repeat([]byte{c}, 32) }

// Hourly is a limit of n tokens an hour.
func Hourly(name string, n int64) jatah.Limit {
	return jatah.Limit{Name: name, Rate: jatah.PerHour(n)}
}

// Daily is a quota of 100 tokens a day.
var Daily = jatah.Limit{Name: "api", Rate: jatah.Per(100, 24*time.Hour), Burst: 100}
