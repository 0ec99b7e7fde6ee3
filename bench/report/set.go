package report

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Set holds one sample for each suite, case, parameters, unit and peer. It never changes. The zero value is empty.
type Set struct {
	samples []Sample
}

// Collect puts samples of the same thing together.
func Collect(samples []Sample) Set {
	var s Set
	at := make(map[string]int)
	for _, one := range samples {
		one.Case = one.fullCase()
		one.Params = nil
		k := strings.Join([]string{one.Suite, one.Case, one.Unit, one.Peer}, "\x00")
		i, ok := at[k]
		if !ok {
			at[k] = len(s.samples)
			one.Values = slices.Clone(one.Values)
			one.Points = slices.Clone(one.Points)
			s.samples = append(s.samples, one)
			continue
		}
		have := &s.samples[i]
		have.Values = append(have.Values, one.Values...)
		have.Points = append(have.Points, one.Points...)
		have.Note = cmp.Or(have.Note, one.Note)
	}
	for i := range s.samples {
		s.samples[i].Points = medianPoints(s.samples[i].Points)
	}
	return s
}

// Find returns one collected sample. The name of the case includes its parameters, as in "take callers=64".
func (s Set) Find(suite, fullCase, unit, peer string) (Sample, bool) {
	for _, one := range s.samples {
		if one.Suite == suite && one.Case == fullCase && one.Unit == unit && one.Peer == peer {
			return one, true
		}
	}
	return Sample{}, false
}

// Median returns the median of one sample, or false if it has no values.
func (s Set) Median(suite, fullCase, unit, peer string) (float64, bool) {
	one, ok := s.Find(suite, fullCase, unit, peer)
	return Median(one.Values), ok && len(one.Values) > 0
}

// All returns the samples of a suite, in the order in which they were first emitted.
func (s Set) All(suite string) []Sample {
	var of []Sample
	for _, one := range s.samples {
		if one.Suite == suite {
			of = append(of, one)
		}
	}
	return of
}

// fullCase is the case with its parameters.
func (s Sample) fullCase() string {
	full := s.Case
	for _, name := range slices.Sorted(maps.Keys(s.Params)) {
		full += fmt.Sprintf(" %s=%s", name, strconv.FormatFloat(s.Params[name], 'f', -1, 64))
	}
	return strings.TrimSpace(full)
}

// Median returns the middle value, or the mean of the two middle values. It returns NaN for no values.
func Median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	sorted := slices.Sorted(slices.Values(values))
	half := len(sorted) / 2
	if len(sorted)%2 == 1 {
		return sorted[half]
	}
	return (sorted[half-1] + sorted[half]) / 2
}

// medianPoints has one point for each X, in their order, whose Y is the median of those given.
func medianPoints(points []Point) []Point {
	ys := make(map[float64][]float64)
	for _, p := range points {
		ys[p.X] = append(ys[p.X], p.Y)
	}
	out := make([]Point, 0, len(ys))
	for x, of := range ys {
		out = append(out, Point{x, Median(of)})
	}
	slices.SortFunc(out, func(a, b Point) int { return cmp.Compare(a.X, b.X) })
	return out
}
