package report

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bench/internal/driver"
)

// Suite is benchmarks that belong together.
type Suite struct {
	Name string // one word, lower case: a part of file names and of the flag -only
	Doc  string // Markdown: what is measured and how, what the peers leave out; stands above the tables
	// Baseline is the peer that the ratios in the tables refer to. If it is empty, the tables have no ratios.
	Baseline string
	// Summary is the part of the results that leads the page.
	Summary Summary
	// Modules are the paths of the measured modules. The page lists their versions.
	Modules []string
	// Run measures and emits, from one goroutine at a time. It ends early, with the context's error, when ctx does.
	Run func(ctx context.Context, o Options, emit func(Sample)) error
	// Check reports allocations and ratios that no noise explains. It may be nil.
	Check func(Set) []error
}

// Options are for one run of a suite.
type Options struct {
	// Short runs for seconds instead of minutes: fewer cases, fewer keys. The numbers need not mean much.
	Short  bool
	Rounds int                           // at least 1: how often each peer has its turn
	Dir    string                        // an empty directory for scratch files, removed afterwards
	Log    func(format string, a ...any) // progress, without newline; never nil
	// Gubernator adds that peer to the suites that compare with it. It is nil outside the module bench/gubernator.
	Gubernator driver.Gubernator
}

// Point is one point of a curve.
type Point struct{ X, Y float64 }

// Sample is one measured result. Do not change it after it is emitted.
type Sample struct {
	Suite string // filled in by RunSuites
	Case  string
	Peer  string
	Unit  string // of Values and of the Y of Points: "ns/op", "req/s", "µs", "B/key", "admitted/limit"
	// Params belong to the case: Case "take" with Params {"callers": 64} is shown as "take callers=64".
	Params map[string]float64
	Values []float64 // one for each round
	Points []Point   // a curve
	// X labels the curve's horizontal axis. LogX and LogY make the axes logarithmic, which hides values up to 0.
	X          string
	LogX, LogY bool
	// Plain values are to be looked up: they get no ratios and no plot.
	Plain bool
	Note  string // how the peer was set up or what it cannot do; each different note of a peer is listed once
}

// Micros returns a duration in the unit "µs".
func Micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// Alternate returns the peers in their order for a round. Every other round is reversed, so that a change of the
// machine's speed favours no peer.
func Alternate[Peer any](peers []Peer, round int) []Peer {
	order := slices.Clone(peers)
	if round%2 == 1 {
		slices.Reverse(order)
	}
	return order
}

// RunSuites runs the suites in order, and returns all samples and errors. A failed suite does not stop the others.
func RunSuites(ctx context.Context, suites []Suite, o Options) ([]Sample, error) {
	var all []Sample
	var errs []error
	for _, s := range suites {
		if ctx.Err() != nil {
			errs = append(errs, fmt.Errorf("suite %s: %w", s.Name, ctx.Err()))
			continue
		}
		start := time.Now()
		o.Log("suite %s", s.Name)
		err := s.Run(ctx, o, func(one Sample) {
			one.Suite = s.Name
			all = append(all, one)
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("suite %s: %w", s.Name, err))
		}
		o.Log("suite %s: %v", s.Name, time.Since(start).Round(100*time.Millisecond))
	}
	return all, errors.Join(errs...)
}
