// Package scale sizes the tests. "go test ./..." runs them at a small size, the gate at scale 2, and the nightly
// run at scale 10.
//
// Two environment variables apply to all packages:
//
//   - JATAH_TEST_SCALE multiplies seeds and sizes. The default is 1.
//   - JATAH_TEST_SEED is the first seed of each randomized test. The default is 1.
package scale

import (
	"fmt"
	"os"
	"strconv"
	"testing"
)

// Times returns n multiplied by the scale.
func Times(n int) int { return n * int(setting("JATAH_TEST_SCALE")) }

// Pick returns small at the default scale, and large at any other.
func Pick[T any](small, large T) T {
	if Times(1) > 1 {
		return large
	}
	return small
}

// Rows returns the first n rows of a table at the default scale, and all of them at any other.
func Rows[T any](n int, rows ...T) []T { return Pick(rows[:n], rows) }

// Night returns small at the scales of "go test" and of the gate, and large beyond them. It is for the slowest tests.
func Night[T any](small, large T) T {
	if Times(1) > 2 {
		return large
	}
	return small
}

// NightRows is like [Rows], but the gate too gets only the first n rows.
func NightRows[T any](n int, rows ...T) []T { return Night(rows[:n], rows) }

// FirstSeed returns the seed of a test that needs only one.
func FirstSeed() uint64 { return setting("JATAH_TEST_SEED") }

// Seeds runs a subtest named "seed=N" for each of n consecutive seeds, multiplied by the scale.
// To repeat one, set JATAH_TEST_SEED to N.
func Seeds(t *testing.T, n int, test func(t *testing.T, seed uint64)) {
	t.Helper()
	first := FirstSeed()
	for seed := first; seed < first+uint64(Times(n)); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { test(t, seed) })
	}
}

// SkipIfShort skips a test under -short. It is for tests that would slow down the race detector.
// Call it outside a synctest bubble, because a skip ends only the bubble.
func SkipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow; left out with -short")
	}
}

// SkipIfSmall skips a test at the default scale. It is for tests without a small size, such as filling a bound,
// and for scenarios that take a tenth of a second or more.
// A test that must kill a mutant may use it too, because the mutants run their tests at scale 2.
func SkipIfSmall(t testing.TB) {
	t.Helper()
	// The race detector is too slow for larger sizes, so its nightly run has every test at the default scale.
	longRace := Race && !testing.Short()
	if Times(1) == 1 && !longRace {
		t.Skip("large; runs with JATAH_TEST_SCALE=2 or more")
	}
}

// Quick returns small in a plain "go test", and full in each step of the gate. Unlike with [Pick], that includes the
// race detector, which runs at the default scale.
func Quick[T any](small, full T) T {
	if Race {
		return full
	}
	return Pick(small, full)
}

// SkipIfQuick skips a test only in a plain "go test". Unlike with [SkipIfSmall], the gate also runs it under the race
// detector.
func SkipIfQuick(t testing.TB) {
	t.Helper()
	if Quick(true, false) {
		t.Skip("slow; runs with JATAH_TEST_SCALE=2 or more, and with -race")
	}
}

// SkipUnderRace skips a test that gains nothing from the race detector: one that runs on a single goroutine, one that
// counts allocations, or a long simulation of code that shorter tests also run.
func SkipUnderRace(t testing.TB) {
	t.Helper()
	if Race {
		t.Skip("not for the race detector")
	}
}

// setting reads a variable while a test runs, so that the cache of "go test" knows that the result depends on it.
func setting(name string) uint64 {
	text := os.Getenv(name)
	if text == "" {
		return 1
	}
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil || n == 0 {
		panic(fmt.Sprintf("%s is %q; want a positive integer", name, text))
	}
	return n
}
