package local

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bench/report"
)

// results returns the results of a good run, with the test's changes applied.
func results(changed map[[3]string]float64) report.Set {
	good := map[[3]string]float64{}
	for _, c := range []string{"hot1/seq", "keys10k/seq", "denied/seq"} {
		good[[3]string{c, "cpu ns/op", baseline}] = 20
		for _, p := range rivals() {
			good[[3]string{c, "cpu ns/op", p}] = 90
		}
		for _, p := range []string{baseline, fixedWindow, slidingWindow} {
			good[[3]string{c, "allocs/op", p}] = 0
		}
	}
	for k, v := range changed {
		good[k] = v
	}
	var samples []report.Sample
	for k, v := range good {
		if v >= 0 {
			samples = append(samples, report.Sample{
				Case: k[0], Unit: k[1], Peer: k[2], Value: v,
			})
		}
	}
	return samples
}

func TestCheckFindsOnlyWhatIsFarOff(t *testing.T) {
	const missing = -1
	for _, c := range []struct {
		name    string
		changed map[[3]string]float64
		want    []string // in one error each
	}{
		{"all is well", nil, nil},
		{"noise", map[[3]string]float64{{"hot1/seq", "cpu ns/op", baseline}: 55,
			{"keys10k/seq", "allocs/op", baseline}: 0.2}, nil},
		{"an allocation", map[[3]string]float64{{"hot1/seq", "allocs/op", baseline}: 1},
			[]string{"hot1/seq: jatah allocates 1.000"}},
		{"an allocation for denials", map[[3]string]float64{{"denied/seq", "allocs/op", baseline}: 2},
			[]string{"denied/seq: jatah allocates 2.000"}},
		{"far slower than a peer", map[[3]string]float64{{"hot1/seq", "cpu ns/op", "throttled"}: 9},
			[]string{"hot1/seq: jatah takes 20.0 ns, throttled 9.0"}},
		{"not measured", map[[3]string]float64{{"hot1/seq", "cpu ns/op", baseline}: missing},
			[]string{"hot1/seq: jatah was not measured"}},
		{"allocations not measured", map[[3]string]float64{{"denied/seq", "allocs/op", baseline}: missing},
			[]string{"denied/seq: jatah allocates"}},
	} {
		got := checkTake(results(c.changed))
		if len(got) != len(c.want) {
			t.Errorf("%s: %v, want %d errors", c.name, got, len(c.want))
			continue
		}
		for i, part := range c.want {
			if !strings.Contains(got[i].Error(), part) {
				t.Errorf("%s: %v, want one that says %q", c.name, got[i], part)
			}
		}
	}
}

// A turn counts every take once, for each goroutine, and finds wrong answers.
func TestTurn(t *testing.T) {
	for _, goroutines := range []int{1, 2} {
		s := &subject{take: func(key string) bool { return key == "user:0" }}
		c, err := s.turn(draw(1), goroutines, 5*time.Millisecond)
		if err != nil {
			t.Fatal(err)
		}
		if c.ops < chunk || c.ops%chunk != 0 {
			t.Fatalf("%d goroutines: got %d takes, want a positive multiple of %d", goroutines, c.ops, chunk)
		}
		if c.clock < 5*time.Millisecond {
			t.Errorf("%d goroutines: the turn took %v, want at least 5ms", goroutines, c.clock)
		}
		if err := c.expect(ample); err != nil {
			t.Error(err)
		}
		if err := c.expect(spent); !errors.Is(err, ErrWrongAnswers) {
			t.Errorf("all allowed under a limit that is spent: %v", err)
		}
		c.allowed--
		if err := c.expect(ample); !errors.Is(err, ErrWrongAnswers) {
			t.Errorf("one of %d denied under an ample limit: %v", c.ops, err)
		}
	}
}

func TestWarmGoesThroughAllDraws(t *testing.T) {
	d := draw(1)
	takes := 0
	s := &subject{take: func(string) bool { takes++; return true }}
	if err := s.warm(t.Context(), d); err != nil || takes != d.mask+1 {
		t.Errorf("%d takes, want %d: %v", takes, d.mask+1, err)
	}
}
