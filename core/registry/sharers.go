package registry

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// Mode split and the fallback divide a limit among the instances that define it, so that servers and other services get
// no share. Each server counts those instances from their offers, and tells them. Counting only the nodes that have
// taken from it would make even a static fleet inexact, because the first one would get the whole limit.
//
// Any other node that uses the limit divides it among all members, and has that share on top. If the instances made
// room for it, one take at a server would shrink the shares of all keys.

const (
	// fallDelay is how long a count must stay lower before the share grows. After an outage, all instances redial sooner
	// than that, so the first one back does not get the whole limit.
	fallDelay = 3 * time.Second
	// maxSharers bounds what a damaged answer can make the engine allocate.
	maxSharers = 1 << 16
)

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
	Nodes      int
	FirstPlace int // that of the instance with Index 0
}

// countSharers returns the answers for the instances, by process.
func countSharers(instances []instance) map[uint64]answer {
	groups := map[uint64][]instance{} // by NamesHash
	for _, in := range instances {
		if !in.left && len(in.offer.Limits) > 0 {
			groups[in.offer.NamesHash] = append(groups[in.offer.NamesHash], in)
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
			runs = appendLimit(runs, nodes[l.Name], placed[l.Name])
			placed[l.Name] += len(group)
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
		if valid := 0 <= s.Place && s.Place < s.Nodes && s.Nodes <= maxSharers; !valid {
			return nil, false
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
		confirmedOrHigher := i < len(highest) && highest[i].Nodes >= c.Nodes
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
			if cmp.Or(cmp.Compare(other.Nodes, all[i].Nodes), cmp.Compare(other.Place, all[i].Place)) > 0 {
				all[i] = other
			}
		}
		highest = all
	}
	return highest, complete
}
