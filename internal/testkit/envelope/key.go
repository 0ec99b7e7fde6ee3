package envelope

import (
	"math"
	"time"
)

// Key sorts the admissions of one key by who decided them, because each part has its own bound:
//
//   - Owners keep to b + r*t. A new owner may admit again what a lost owner had not copied; see [Key.Uncopied].
//   - A node that cannot ask the owner keeps to its share, ceil(b/K) + r*t/K; see [Key.BeyondShares].
//
// The zero value is ready. A Key is not safe for concurrent use.
type Key struct {
	Owned []Admission // decided by an owner, or on its credit

	outages [][]Admission  // what one node admitted from its share, with no other decision in between
	current map[string]int // the index in outages, for each node whose last decision came from its share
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
			}
			i = len(k.outages)
			k.current[node] = i
			k.outages = append(k.outages, nil)
		}
		k.outages[i] = append(k.outages[i], a)
	}
}

// BeyondShares returns the worst excess of any node over its share, in a table of so many members.
func (k *Key) BeyondShares(rate, burst float64, members int) Excess {
	worst := Excess{Tokens: math.Inf(-1)}
	shareRate := rate / float64(members)
	shareBurst := math.Ceil(burst / float64(members))
	for _, outage := range k.outages {
		e := WorstExcess(outage, shareRate, shareBurst)
		if e.Tokens > worst.Tokens {
			worst = e
		}
	}
	return worst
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
