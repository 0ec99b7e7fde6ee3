package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/cluster/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/wire"
)

// This file encodes counters for other members. A reader skips fields that it does not know.
//
// Stats does not travel as it is. Fields are matched by position, so each new counter would break a rolling upgrade.
// With their names, the answer would soon exceed a packet, and each refresh of a dashboard would open streams.

const (
	statsTopic = "jatah.stats"
	// statsBytes is the room for limits in an answer.
	statsBytes = fanout.MaxResponse * 3 / 4
	// maxCounter bounds each counter, so that sums over many members do not overflow.
	maxCounter = 1 << 54
	// maxListLength bounds the length of lists of counters.
	maxListLength = 64
)

type statsAnswer struct {
	Ready   bool
	K       int
	Limits  []wireLimit
	Omitted int
	Ask     wireAsk
	Gauges  []uint64 // in the order of gaugesOf; later versions have more
}

type wireLimit struct {
	Name   string
	Mode   int
	Counts []uint64 // by source in its order: allowed, refused, allowed, ...
	DryRun uint64
	Keys   uint64
	Merged uint64
	Held   uint64
	Waited uint64
}

// size returns an upper bound of the encoded size, in bytes.
func (l *wireLimit) size() int { return len(l.Name) + 2 + 9*(len(l.Counts)+7) }

// decisions returns the number of all decisions.
func (l *wireLimit) decisions() (all uint64) {
	for _, c := range l.Counts {
		all += c
	}
	return all
}

// fitting returns how many of the first limits have room in an answer.
func fitting(limits []wireLimit) int {
	size := 0
	for i := range limits {
		size += limits[i].size()
		if size > statsBytes {
			return i
		}
	}
	return len(limits)
}

// omitIdlestLimits drops the limits with the fewest decisions until the others fit.
func (a *statsAnswer) omitIdlestLimits() {
	if fitting(a.Limits) == len(a.Limits) {
		return
	}
	slices.SortStableFunc(a.Limits, func(x, y wireLimit) int { return cmp.Compare(y.decisions(), x.decisions()) })
	keep := fitting(a.Limits)
	a.Omitted = len(a.Limits) - keep
	a.Limits = a.Limits[:keep]
}

type wireAsk struct {
	Sent, Resent, TimedOut, InFlight, Sum uint64
	Bounds                                []uint64 // ns
	Counts                                []uint64
}

// gaugesOf lists the plain counters in their order on the wire.
func gaugesOf(s *Stats) []*uint64 {
	return []*uint64{&s.Evictions, &s.Overflows, &s.Debt, &s.Pauses, &s.HandoffsIn, &s.HandoffsOut, &s.HandoffsLost,
		&s.PacketsIn, &s.PacketsOut, &s.BytesIn, &s.BytesOut,
		&s.Forward.Unresponsive, &s.Forward.Canceled, &s.Rejoins, &s.RejoinErrors, &s.LookupErrors,
		&s.LeaseLapses, &s.Unavailable, &s.Redis.Connections, &s.Redis.Commands, &s.Redis.Failed, &s.Panics}
}

// levelsOf lists the numbers that may fall. On the wire they come before those of gaugesOf.
// So this list must not grow: a new one would shift all counters for the previous release.
func levelsOf(s *Stats) []*int {
	return []*int{&s.Members, &s.MembersFailed, &s.TrackedKeys, &s.HotKeys, &s.OwnedKeys, &s.LocalKeys}
}

func wireOf(n *NodeStats) statsAnswer {
	s := &n.Stats
	a := statsAnswer{Ready: n.Ready, K: n.K, Omitted: n.Omitted}
	for _, v := range levelsOf(s) {
		a.Gauges = append(a.Gauges, uint64(max(0, *v)))
	}
	a.Gauges = append(a.Gauges, uint64(max(0, s.Tick)))
	for _, v := range gaugesOf(s) {
		a.Gauges = append(a.Gauges, *v)
	}
	h := &s.Forward.Latency
	a.Ask = wireAsk{Sent: s.Forward.Sent, Resent: s.Forward.Resent, TimedOut: s.Forward.TimedOut,
		InFlight: uint64(max(0, s.Forward.InFlight)), Sum: uint64(max(0, h.Sum)), Counts: h.Counts}
	for _, d := range h.Bounds {
		a.Ask.Bounds = append(a.Ask.Bounds, uint64(d))
	}
	for _, l := range s.Limits {
		w := wireLimit{Name: l.Name, Mode: int(l.Mode), Counts: make([]uint64, 2*hybrid.Sources), DryRun: l.DryRun,
			Keys: uint64(max(0, l.Keys)), Merged: l.Merged, Held: uint64(max(0, l.Permits)), Waited: l.Waited}
		for _, d := range l.Decisions {
			i := 2 * int(d.Source)
			if !d.Allowed {
				i++
			}
			w.Counts[i] = d.Count
		}
		a.Limits = append(a.Limits, w)
	}
	return a
}

// valid reports whether all numbers are in range.
func (a *statsAnswer) valid() bool {
	for _, l := range a.Limits {
		if !inRange(l.Counts...) || !inRange(uint64(l.Mode), l.DryRun, l.Keys, l.Merged, l.Held, l.Waited) {
			return false
		}
	}
	ask := &a.Ask
	numbersFit := inRange(uint64(a.K), uint64(a.Omitted), ask.Sent, ask.Resent, ask.TimedOut, ask.InFlight)
	listsFit := inRange(a.Gauges...) && inRange(ask.Bounds...) && inRange(ask.Counts...)
	isHistogram := ask.Sum <= math.MaxInt64 && len(ask.Counts) == len(ask.Bounds)+1 && slices.IsSorted(ask.Bounds)
	return numbersFit && listsFit && isHistogram
}

// inRange says that sums of these numbers do not overflow.
func inRange(list ...uint64) bool {
	if len(list) == 0 {
		return true
	}
	return len(list) <= maxListLength && slices.Max(list) <= maxCounter
}

var errStats = errors.New("its counters cannot be read")

// readStats decodes and checks an answer of answerStats.
func readStats(node string, b []byte) (NodeStats, error) {
	var a statsAnswer
	if err := wire.Unmarshal(b, &a); err != nil {
		return NodeStats{}, fmt.Errorf("%w: %w: %w", fanout.ErrBadResponse, errStats, err)
	}
	n := NodeStats{Node: node, Ready: a.Ready, K: a.K, Omitted: a.Omitted}
	if !a.valid() {
		return NodeStats{}, fmt.Errorf("%w: %w", fanout.ErrBadResponse, errStats)
	}
	s := &n.Stats
	s.Forward = ForwardStats{Sent: a.Ask.Sent, Resent: a.Ask.Resent, TimedOut: a.Ask.TimedOut,
		InFlight: int(min(a.Ask.InFlight, math.MaxInt32))}
	s.Forward.Latency = Histogram{Counts: a.Ask.Counts, Sum: time.Duration(a.Ask.Sum)}
	for _, d := range a.Ask.Bounds {
		s.Forward.Latency.Bounds = append(s.Forward.Latency.Bounds, time.Duration(d))
	}
	for _, c := range a.Ask.Counts {
		s.Forward.Latency.Count += c
	}
	// An older version sends fewer numbers. The rest stay zero.
	at := 0
	next := func() (v uint64) {
		if at < len(a.Gauges) {
			v = a.Gauges[at]
		}
		at++
		return v
	}
	for _, v := range levelsOf(s) {
		*v = int(min(next(), math.MaxInt))
	}
	s.Tick = time.Duration(next())
	for _, v := range gaugesOf(s) {
		*v = next()
	}
	err := n.readLimits(a.Limits)
	return n, err
}

func (n *NodeStats) readLimits(limits []wireLimit) error {
	slices.SortFunc(limits, func(x, y wireLimit) int { return cmp.Compare(x.Name, y.Name) })
	for i, l := range limits {
		repeated := i > 0 && l.Name == limits[i-1].Name
		if l.Name == "" || len(l.Name) > maxEventWord || repeated {
			return fmt.Errorf("%w: %w: limit %.80q", fanout.ErrBadResponse, errStats, l.Name)
		}
		x := LimitStats{Name: l.Name, Mode: spec.Mode(l.Mode), DryRun: l.DryRun, Waited: l.Waited,
			Keys: int(min(l.Keys, math.MaxInt32)), Merged: l.Merged, Permits: int(min(l.Held, math.MaxInt32))}
		for j, c := range l.Counts {
			if c > 0 && j < 2*hybrid.Sources { // skip the sources of later versions
				x.Decisions = append(x.Decisions,
					DecisionCount{Allowed: j%2 == 0, Source: hybrid.Source(j / 2), Count: c})
			}
		}
		n.Stats.Limits = append(n.Stats.Limits, x)
	}
	return nil
}
