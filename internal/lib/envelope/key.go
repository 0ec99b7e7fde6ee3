package envelope

import (
	"math"
	"slices"
	"time"
)

// Key groups the admissions of one key by who decided them, because each group has its own bound:
//
//   - Owners keep to b + r*t. A new owner may admit again what a lost owner had not replicated; see [Key.Unreplicated].
//   - A node that cannot reach the owner keeps to its share, ceil(b/K) + r*t/K; see [Key.BeyondShares].
//   - In the first seconds of an outage, each acting owner keeps to b + r*t. Its decisions look like a share's.
//
// The total has a tighter bound than the sum of these bounds; see [Key.BeyondTotal].
//
// The zero value is ready to use. A Key is not safe for concurrent use.
type Key struct {
	Owned []Admission // decided by an owner, or from its escrow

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

// A key has two acting owners: its owner and its backup. A node forwards to them for FailoverWindow after its first
// decision without the owner: 3 s, and two ticks in which it notices the outage.
const (
	ActingOwners   = 2
	FailoverWindow = 3200 * time.Millisecond
)

// BeyondShares returns the worst over-admission over the shares, in a cluster of the given size. In the first
// FailoverWindow of its outage, a node counts together with the others, against their shares and the acting owners.
// Later it has only its share.
func (k *Key) BeyondShares(rate, burst float64, members int) OverAdmission {
	worst := OverAdmission{Tokens: math.Inf(-1)}
	shareRate := rate / float64(members)
	shareBurst := math.Ceil(burst / float64(members))
	var pooled []Admission
	var shares []Tolerance
	for _, outage := range k.outages {
		var late []Admission
		until := outage[0].Done + FailoverWindow
		for _, a := range outage {
			if a.Sent < until {
				pooled = append(pooled, a)
			} else {
				late = append(late, a)
			}
		}
		end := min(until, outage[len(outage)-1].Done)
		shares = append(shares, Tolerance{From: outage[0].Sent, To: end, Tokens: shareBurst})
		worst = worse(worst, Worst(late, shareRate, shareBurst))
	}
	pooledRate := ActingOwners*rate + float64(len(k.nodes))*shareRate
	return worse(worst, Worst(pooled, pooledRate, ActingOwners*burst, shares...))
}

// BeyondTotal returns the worst over-admission of all admissions together, over the limit, the shares and the given
// failures. The tolerance of a failure is one burst, plus r*t while two nodes decide.
func (k *Key) BeyondTotal(rate, burst float64, members int, failures ...Tolerance) OverAdmission {
	all, tolerances := slices.Clone(k.Owned), slices.Clone(failures)
	for _, outage := range k.outages {
		from, to := outage[0].Sent, outage[len(outage)-1].Done
		share := math.Ceil(burst/float64(members)) + rate*(to-from).Seconds()/float64(members)
		all = append(all, outage...)
		tolerances = append(tolerances, Tolerance{From: from, To: to, Tokens: min(share, float64(len(outage)))})
	}
	return Worst(all, rate, burst, tolerances...)
}

func worse(a, b OverAdmission) OverAdmission {
	if b.Tokens > a.Tokens {
		return b
	}
	return a
}

// The last copy of a lost owner is up to ReplicationLag old: two ticks. A partitioned owner decides for one more Lease.
const (
	ReplicationLag = 200 * time.Millisecond
	Lease          = time.Second
)

// Renewal is the time between two renewals of a lease, and so the time in which an idle cluster notices a crash.
const Renewal = 300 * time.Millisecond

// Unreplicated returns what a backup may not know of an owner that was lost at some moment between from and to.
// That is what owners admitted around that time, and at most the burst.
func (k *Key) Unreplicated(from, to time.Duration, burst float64) float64 {
	var tokens float64
	for _, a := range k.Owned {
		if a.Done >= from-ReplicationLag && a.Sent <= to+Lease {
			tokens++
		}
	}
	return min(tokens, burst)
}
