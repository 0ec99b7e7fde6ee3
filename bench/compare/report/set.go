package report

import (
	"math"
	"slices"
)

// Sample is one figure of one turn.
type Sample struct {
	Case, Peer, Unit string
	Value            float64
	Note             string // how the peer was set up or what it cannot do; the page lists each note once
}

// Set holds the samples of one suite.
type Set []Sample

// values returns a figure of all rounds, in ascending order.
func (s Set) values(name, unit, peer string) (all []float64) {
	for _, one := range s {
		if one.Case == name && one.Unit == unit && one.Peer == peer {
			all = append(all, one.Value)
		}
	}
	slices.Sort(all)
	return all
}

// Median returns the median of a figure, or NaN and false if it was not measured.
func (s Set) Median(name, unit, peer string) (float64, bool) {
	v := s.values(name, unit, peer)
	if len(v) == 0 {
		return math.NaN(), false
	}
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2, true
}

// hasRounds reports whether any figure was measured more than once.
func (s Set) hasRounds() bool {
	return slices.ContainsFunc(s, func(one Sample) bool { return len(s.values(one.Case, one.Unit, one.Peer)) > 1 })
}

// distinct returns the values of a field, in the order in which they first appear.
func (s Set) distinct(field func(Sample) string) (all []string) {
	for _, one := range s {
		if v := field(one); !slices.Contains(all, v) {
			all = append(all, v)
		}
	}
	return all
}
