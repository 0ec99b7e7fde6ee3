package registry

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/node/registry/sources"
	"github.com/jatah-io/jatah/internal/wire"
)

// Mode split and the fallback divide a limit among the instances that define it, so that servers and other services get
// no share. Each server counts those instances from their offers, and tells them. While any other node uses the limit,
// it is divided among all members instead. Counting only the nodes that have taken from it would make even a static
// fleet inexact, because the first one would get the whole limit.

const (
	// fallDelay is how long a count must stay lower before the share grows. After an outage, all instances redial sooner
	// than that, so the first one back does not get the whole limit.
	fallDelay = 3 * time.Second
	// minUseTime keeps rare takes under a fast rate from changing the counts of a whole fleet every few seconds.
	minUseTime = 10 * time.Second
	// maxSharers bounds what a damaged answer can make the engine allocate.
	maxSharers = 1 << 16
)

// recentUse has the times at which the usage of this node's callers has refilled, by limit.
type recentUse map[string]time.Time

// pollSharedByAll updates use, and returns the sorted names of the limits of which this node needs a share, although it
// does not offer them and so is not counted. A sidecar or a server needs one while its takes refill, and a peer once
// its program has called Define.
func (r *Registry) pollSharedByAll(use recentUse, now time.Time) (names []string) {
	maps.DeleteFunc(use, func(_ string, until time.Time) bool { return now.After(until) })
	for name, l := range lazymap.All(&r.limiters) {
		hasDefault := r.sources.Get(sources.Default, name) != nil
		defines := hasDefault || r.sources.Get(sources.Own, name) != nil
		if r.core.Stateless && defines {
			continue
		}
		if l.PollUse() {
			use[name] = now.Add(max(l.RefillTime(), minUseTime))
		}
		if _, used := use[name]; used || hasDefault {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// answer tells one instance the sharers of the limits in its offer. Each join sends a new one to every instance of the
// service, so it refers to the limits by their position. It then has the same size for one limit as for a hundred.
type answer struct {
	NamesHash uint64 // of the offer that it answers
	Index     int    // of the instance among those with that hash
	Runs      []run
}

// run describes consecutive limits of an offer that have the same sharers.
type run struct {
	Limits     int
	Nodes      int // 0: all members
	FirstPlace int // that of the instance with Index 0
}

// countSharers returns the answers for the instances, by process. own is this server's result of pollSharedByAll.
func countSharers(instances []instance, own []string) map[uint64]answer {
	groups := map[uint64][]instance{} // by NamesHash
	sharedByAll := map[string]bool{}
	for _, name := range own {
		sharedByAll[name] = true
	}
	for _, in := range instances {
		if in.left {
			continue
		}
		groups[in.offer.NamesHash] = append(groups[in.offer.NamesHash], in)
		for _, name := range in.offer.SharedByAll {
			sharedByAll[name] = true
		}
	}
	nodes := map[string]int{}
	for _, group := range groups {
		for _, l := range group[0].offer.Limits {
			nodes[l.Name] += len(group)
		}
	}
	// The groups and their instances are sorted, so that all servers assign the same places.
	answers, placed := map[uint64]answer{}, map[string]int{}
	for _, hash := range slices.Sorted(maps.Keys(groups)) {
		group := groups[hash]
		var runs []run
		for _, l := range group[0].offer.Limits {
			if sharedByAll[l.Name] {
				runs = appendLimit(runs, 0, 0)
			} else {
				runs = appendLimit(runs, nodes[l.Name], placed[l.Name])
				placed[l.Name] += len(group)
			}
		}
		if len(runs) == 0 {
			continue
		}
		slices.SortFunc(group, func(a, b instance) int { return cmp.Compare(a.process, b.process) })
		for i, in := range group {
			answers[in.process] = answer{hash, i, runs}
		}
	}
	return answers
}

func appendLimit(runs []run, nodes, firstPlace int) []run {
	if last := len(runs) - 1; last >= 0 && runs[last].Nodes == nodes && runs[last].FirstPlace == firstPlace {
		runs[last].Limits++
		return runs
	}
	return append(runs, run{1, nodes, firstPlace})
}

// decodeAnswer returns the sharers of each limit in an offer. ok is false unless encoded is an answer to that offer.
func decodeAnswer(encoded []byte, offer *instanceOffer) (all []hybrid.Sharers, ok bool) {
	var a answer
	if wire.Unmarshal(encoded, &a) != nil || a.NamesHash != offer.NamesHash {
		return nil, false
	}
	for _, r := range a.Runs {
		s := hybrid.Sharers{Nodes: r.Nodes, Place: r.FirstPlace + a.Index}
		if counted := 0 <= s.Place && s.Place < s.Nodes && s.Nodes <= maxSharers; !counted {
			s = hybrid.Sharers{}
		}
		for range min(r.Limits, len(offer.Limits)-len(all)) {
			all = append(all, s)
		}
	}
	return all, len(all) == len(offer.Limits)
}

// counts has the sharers that an instance uses, by limit. A limit without an entry is divided among all members.
type counts map[string]count

type count struct {
	hybrid.Sharers
	lowerSince time.Time // since when all servers have counted fewer; zero if they do not
}

// next returns the counts after these answers, of which there is one for each connected server. The highest count of
// any server applies, because an instance may have lost its stream to the others. A share shrinks at once, but grows
// only if all of those servers have answered. So it stays as it is during an outage.
func (old counts) next(offer *instanceOffer, answers [][]byte, now time.Time) counts {
	highest, complete := highestCounts(offer, answers)
	next := counts{}
	for i, l := range offer.Limits {
		c, counted := old[l.Name]
		confirmedOrHigher := i < len(highest) && sizeOf(highest[i]) >= sizeOf(c.Sharers)
		switch {
		case !counted && !complete: // the first count needs all answers
			continue
		case !counted, confirmedOrHigher:
			c = count{Sharers: highest[i]}
		case !complete: // a missing answer may be the highest
			c.lowerSince = time.Time{}
		case c.lowerSince.IsZero():
			c.lowerSince = now
		case now.Sub(c.lowerSince) >= fallDelay:
			c = count{Sharers: highest[i]}
		}
		next[l.Name] = c
	}
	return next
}

// highestCounts returns the most sharers that any answer has for each limit of an offer, or nil if none answers it.
// complete reports that there are answers, and that all of them are to this offer.
func highestCounts(offer *instanceOffer, answers [][]byte) (highest []hybrid.Sharers, complete bool) {
	complete = len(answers) > 0
	for _, encoded := range answers {
		all, ok := decodeAnswer(encoded, offer)
		if !ok {
			complete = false
			continue
		}
		for i, other := range highest {
			// The place only breaks a tie, so that the result does not depend on the order of the answers.
			if cmp.Or(cmp.Compare(sizeOf(other), sizeOf(all[i])), cmp.Compare(other.Place, all[i].Place)) > 0 {
				all[i] = other
			}
		}
		highest = all
	}
	return highest, complete
}

// sizeOf orders sharers by their number. All members are more than any count.
func sizeOf(s hybrid.Sharers) int { return cmp.Or(s.Nodes, math.MaxInt) }
