// Package envelope checks from outside that a limit was enforced: any interval of length t may admit at most b + r*t
// tokens. Tokens beyond that bound are over-admission.
//
// A decision happens at an unknown time between the request and its response, so [Worst] counts an admission toward an
// interval only if both lie within it. Reported over-admission is therefore real, however slow the responses or the
// observer were. In return, up to r times the latency may go undetected.
package envelope

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// The times of the protocol under the default settings, as seen from outside.
const (
	// Lease is for how long a partitioned owner goes on deciding.
	Lease = time.Second
	// Renewal is the time between two renewals of a lease, and so the time in which an idle cluster notices a crash.
	Renewal = 300 * time.Millisecond
	// ReplicationLag is how old the last copy of a lost owner can be: two ticks.
	ReplicationLag = 200 * time.Millisecond
	// FailoverWindow is for how long a node forwards to acting owners after its first decision without the owner: 3 s,
	// and two ticks in which it notices the outage.
	FailoverWindow = 3200 * time.Millisecond
)

// Admission is one token that was admitted, with both moments on one clock.
type Admission struct {
	Sent, Done time.Duration
}

// OverAdmission describes the worst interval that was found.
type OverAdmission struct {
	// Tokens is the admitted amount beyond b + r*t. It is negative if the interval stayed below the limit, and minus
	// infinity without admissions.
	Tokens   float64
	From, To time.Duration
}

// Worst finds the interval with the largest over-admission beyond a limit. The rate is in tokens per second. Worst
// does not modify its arguments, and takes O(n log n) time for n admissions.
func Worst(admissions []Admission, rate, burst float64) OverAdmission {
	worst := OverAdmission{Tokens: math.Inf(-1)}
	if len(admissions) == 0 {
		return worst
	}
	starts := make([]time.Duration, len(admissions))
	for i, a := range admissions {
		starts[i] = a.Sent
	}
	slices.Sort(starts)
	starts = slices.Compact(starts)

	// For an interval [A, B] the over-admission is n(A, B) + r*A - r*B - b. The loop visits the ends B in order, and the
	// tree holds n(A, B) + r*A for every start A. Only starts up to the sending of B's admission matter. For a later
	// start, an earlier B would do as well.
	tree := newPrefixTree(starts, rate)
	byEnd := slices.Clone(admissions)
	// A difference of the times would overflow an int of 32 bits.
	slices.SortFunc(byEnd, func(a, b Admission) int { return cmp.Compare(a.Done, b.Done) })
	for _, a := range byEnd {
		last, _ := slices.BinarySearch(starts, a.Sent)
		tree.add(last, 1)
		value, first := tree.maximum(last)
		if over := value - rate*a.Done.Seconds() - burst; over > worst.Tokens {
			worst = OverAdmission{Tokens: over, From: starts[first], To: a.Done}
		}
	}
	return worst
}

// prefixTree is an array with two operations in logarithmic time: add to a
// prefix, find the maximum of a prefix. It is a segment tree whose nodes hold
// what was added to their whole range and the maximum below.
type prefixTree struct {
	size  int // leaves, a power of two
	added []float64
	best  []float64 // maximum of the range, with all that was added at or below the node
	where []int     // the leaf that has it
}

func newPrefixTree(starts []time.Duration, rate float64) *prefixTree {
	size := 1
	for size < len(starts) {
		size *= 2
	}
	t := &prefixTree{
		size: size, added: make([]float64, 2*size), best: make([]float64, 2*size), where: make([]int, 2*size),
	}
	for i := range size {
		t.best[size+i] = math.Inf(-1)
		t.where[size+i] = i
		if i < len(starts) {
			t.best[size+i] = rate * starts[i].Seconds()
		}
	}
	for node := size - 1; node > 0; node-- {
		t.pull(node)
	}
	return t
}

// pull computes the maximum of a node from its children.
func (t *prefixTree) pull(node int) {
	child := 2 * node
	if t.best[child+1] > t.best[child] {
		child++
	}
	t.best[node] = t.best[child] + t.added[node]
	t.where[node] = t.where[child]
}

// add adds to the leaves 0 to last.
func (t *prefixTree) add(last int, value float64) { t.addBelow(1, 0, t.size-1, last, value) }

func (t *prefixTree) addBelow(node, low, high, last int, value float64) {
	if high <= last {
		t.added[node] += value
		t.best[node] += value
		return
	}
	middle := (low + high) / 2
	t.addBelow(2*node, low, middle, last, value)
	if last > middle {
		t.addBelow(2*node+1, middle+1, high, last, value)
	}
	t.pull(node)
}

// maximum is the largest of the leaves 0 to last, and which it is.
func (t *prefixTree) maximum(last int) (float64, int) { return t.maximumBelow(1, 0, t.size-1, last) }

func (t *prefixTree) maximumBelow(node, low, high, last int) (float64, int) {
	if high <= last {
		return t.best[node], t.where[node]
	}
	middle := (low + high) / 2
	value, where := t.maximumBelow(2*node, low, middle, last)
	if last > middle {
		if right, at := t.maximumBelow(2*node+1, middle+1, high, last); right > value {
			value, where = right, at
		}
	}
	return value + t.added[node], where
}
