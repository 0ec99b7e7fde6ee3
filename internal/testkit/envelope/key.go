package envelope

import (
	"math"
	"slices"
	"time"
)

// Key sorts the admissions of one key by who decided them, because each part has its own bound:
//
//   - Owners keep to b + r*t. A new owner may admit again what a lost owner had not copied; see [Key.Uncopied].
//   - A node that cannot ask the owner keeps to its share, ceil(b/K) + r*t/K; see [Key.BeyondShares].
//   - In the first seconds of an outage, each acting owner keeps to b + r*t. Its decisions look like a share's.
//
// The sum of the parts has a tighter bound than the sum of these bounds; see [Key.BeyondTotal].
//
// The zero value is ready. A Key is not safe for concurrent use.
type Key struct {
	Owned []Admission // decided by an owner, or on its credit

	outages [][]Admission   // what one node admitted from its share, with no other decision in between
	nodes   map[string]bool // that have an outage in outages
	current map[string]int  // the index in outages, for each node whose last decision came from its share
}

// Add notes a decision of a node. Call it in the order of the answers.
func (k *Key) Add(node string, a Admission, allowed, byShare bool) {
	switch {
	case !byShare:
		delete(k.current, node)
		if allowed {
			k.Owned = append(k.Owned, a)
		}
	case allowed:
		i, ok := k.current[node]
		if !ok {
			if k.current == nil {
				k.current = make(map[string]int)
				k.nodes = make(map[string]bool)
			}
			k.nodes[node] = true
			i = len(k.outages)
			k.current[node] = i
			k.outages = append(k.outages, nil)
		}
		k.outages[i] = append(k.outages[i], a)
	}
}

// A key has StandIns stand-ins: its owner and its backup. A node asks them for StandInFor after its first decision
// without the owner: 3 s, and two ticks in which it notices the outage.
const (
	StandIns   = 2
	StandInFor = 3200 * time.Millisecond
)

// BeyondShares returns the worst excess over the shares, in a table of so many members. In the first StandInFor of its
// outage, a node counts together with the others, against their shares and the stand-ins. Later it has only its share.
func (k *Key) BeyondShares(rate, burst float64, members int) Excess {
	worst := Excess{Tokens: math.Inf(-1)}
	shareRate := rate / float64(members)
	shareBurst := math.Ceil(burst / float64(members))
	var pooled []Admission
	var shares []Allowance
	for _, outage := range k.outages {
		var late []Admission
		until := outage[0].Done + StandInFor
		for _, a := range outage {
			if a.Sent < until {
				pooled = append(pooled, a)
			} else {
				late = append(late, a)
			}
		}
		end := min(until, outage[len(outage)-1].Done)
		shares = append(shares, Allowance{From: outage[0].Sent, To: end, Tokens: shareBurst})
		worst = worse(worst, WorstExcess(late, shareRate, shareBurst))
	}
	pooledRate := StandIns*rate + float64(len(k.nodes))*shareRate
	return worse(worst, WorstExcess(pooled, pooledRate, StandIns*burst, shares...))
}

// BeyondTotal returns the worst excess of all admissions together, over the limit, the shares and the given failures.
// The allowance of a failure is one burst, plus r*t while two nodes decide.
func (k *Key) BeyondTotal(rate, burst float64, members int, failures ...Allowance) Excess {
	all, besides := slices.Clone(k.Owned), slices.Clone(failures)
	for _, outage := range k.outages {
		from, to := outage[0].Sent, outage[len(outage)-1].Done
		share := math.Ceil(burst/float64(members)) + rate*(to-from).Seconds()/float64(members)
		all = append(all, outage...)
		besides = append(besides, Allowance{From: from, To: to, Tokens: min(share, float64(len(outage)))})
	}
	return WorstExcess(all, rate, burst, besides...)
}

func worse(a, b Excess) Excess {
	if b.Tokens > a.Tokens {
		return b
	}
	return a
}

// The last copy of a lost owner is up to CopyAge old: two ticks. An owner that is cut off decides for one more Lease.
const (
	CopyAge = 200 * time.Millisecond
	Lease   = 500 * time.Millisecond
)

// Uncopied returns what a backup may not know of an owner that was lost at some moment between from and to.
// That is what owners admitted around that time, and at most the burst.
func (k *Key) Uncopied(from, to time.Duration, burst float64) float64 {
	var tokens float64
	for _, a := range k.Owned {
		if a.Done >= from-CopyAge && a.Sent <= to+Lease {
			tokens++
		}
	}
	return min(tokens, burst)
}
