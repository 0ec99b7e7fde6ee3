package main

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/checker"
)

// Kind is a type of fault.
type Kind string

// The kinds. Those that partition the network or drop packets need root.
const (
	Kill     Kind = "kill"     // kill -9; started again later
	Pause    Kind = "pause"    // SIGSTOP, later SIGCONT
	Stutter  Kind = "stutter"  // short pauses of one node, again and again
	Throttle Kind = "throttle" // a node with a CPU limit is stopped for most of each period
	Isolate  Kind = "isolate"  // a node and all others hear nothing of each other
	OneWay   Kind = "one-way"  // a node does not hear another, which hears it
	Halves   Kind = "halves"   // two groups hear nothing of each other
	Corner   Kind = "corner"   // two nodes hear nothing of each other, and all others do
	Loss     Kind = "loss"     // a part of all packets is lost
	NoUDP    Kind = "no-udp"   // all datagrams between the nodes are lost, and TCP passes
	Restart  Kind = "restart"  // SIGTERM; started again at once
	Rolling  Kind = "rolling"  // all nodes, one after the other
	Blackout Kind = "blackout" // all nodes end at once, killed or in good order, and are started again
	Join     Kind = "join"     // one more node comes and leaves in good order
	Gone     Kind = "gone"     // one more node comes, and is killed for good
	Replace  Kind = "replace"  // kill -9 for good; a node with a new name and a new address takes its place
	Preempt  Kind = "preempt"  // like replace, for all instances at once
	Disk     Kind = "disk"     // the disk of a node's state_dir is full
	Files    Kind = "files"    // a node can open no more files and connections
	Clock    Kind = "clock"    // the clock of a node steps, and later back
	Reload   Kind = "reload"   // the files of all nodes change, and one is broken in between
	Limits   Kind = "limits"   // limits are defined, changed and removed over the API
	Keys     Kind = "keys"     // a flood of keys that nobody has seen
)

// A stutter is so many pauses of this length. The node runs for the same time between two pauses. A pause
// ends at about the moment at which the leader removes the node.
const stutters, stutterTime = 3, checker.Lease

// throttleTime is for how long a throttled node is stopped in each period.
const throttleTime = 85 * time.Millisecond

// trait describes a kind of fault for the schedule.
type trait struct {
	kind    Kind
	network bool // needs a lab
	victims int
	loses   bool // the cluster may lose an owner without a handoff
}

// traits are those of all kinds.
func traits() []trait {
	return []trait{
		{kind: Kill, victims: 1, loses: true},
		{kind: Pause, victims: 1, loses: true},
		{kind: Isolate, victims: 1, loses: true, network: true},
		{kind: OneWay, victims: 2, loses: true, network: true},
		{kind: Halves, victims: 2, loses: true, network: true},
		{kind: Corner, victims: 2, loses: true, network: true},
		{kind: Loss, loses: true, network: true},
		{kind: Restart, victims: 1}, {kind: Rolling}, {kind: Blackout, loses: true},
		{kind: Join}, {kind: Gone, loses: true},
		{kind: Disk, victims: 1}, {kind: Files, victims: 1}, {kind: Clock, victims: 1},
		{kind: Reload}, {kind: Limits}, {kind: Keys},
		{kind: Stutter, victims: 1, loses: true},
		{kind: Replace, victims: 1, loses: true}, {kind: Preempt},
		{kind: NoUDP, loses: true, network: true},
		{kind: Throttle, victims: 1},
	}
}

func traitOf(k Kind) trait {
	all := traits()
	return all[slices.IndexFunc(all, func(t trait) bool { return t.kind == k })]
}

// Kinds are the names of all kinds.
func Kinds() (all []Kind) {
	for _, k := range traits() {
		all = append(all, k.kind)
	}
	return all
}

// ErrKind is wrapped by the error about an unknown kind.
var ErrKind = errors.New("chaos: no such kind of fault")

// ParseKinds reads names with commas between them.
func ParseKinds(s string) (all []Kind, err error) {
	for name := range strings.SplitSeq(s, ",") {
		k := Kind(strings.TrimSpace(name))
		if !slices.Contains(Kinds(), k) {
			return nil, fmt.Errorf("%w: %q; there are: %s", ErrKind, name, joined(Kinds()))
		}
		all = append(all, k)
	}
	return all, nil
}

func joined(all []Kind) string {
	names := make([]string, len(all))
	for i, k := range all {
		names[i] = string(k)
	}
	return strings.Join(names, ", ")
}

// Step is one fault as it was drawn.
type Step struct {
	Number  int
	Kind    Kind
	Nodes   []int         // the victims, counted from 0
	For     time.Duration // how long it lasts, for kinds that last
	Loss    float64       // part of the packets
	Offset  time.Duration // of the clock
	Orderly bool          // of a blackout: SIGTERM, and not kill -9
}

// String is a line of the schedule.
func (s Step) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%3d %-8s", s.Number, s.Kind)
	for _, n := range s.Nodes {
		fmt.Fprintf(&b, " %s", nodeName(n))
	}
	switch s.Kind {
	case Loss:
		fmt.Fprintf(&b, " %.0f %%", 100*s.Loss)
	case Blackout:
		if s.Orderly {
			b.WriteString(" SIGTERM")
		} else {
			b.WriteString(" kill -9")
		}
	case Stutter:
		fmt.Fprintf(&b, " %d times", stutters)
	case Clock:
		fmt.Fprintf(&b, " by %v", s.Offset)
	}
	fmt.Fprintf(&b, " for %v", s.For)
	return b.String()
}

// inTopology adapts the victims of a step to the instances, which are the last ones.
func (s Step) inTopology(o Options) Step {
	switch s.Kind {
	case Preempt:
		for i := o.stateful(); i < o.Nodes; i++ {
			s.Nodes = append(s.Nodes, i)
		}
	case OneWay, Corner:
		// Two instances have no link that could fail, so a server takes the place of one.
		if slices.Min(s.Nodes) >= o.stateful() {
			s.Nodes[s.Number%2] %= o.stateful()
		}
	}
	return s
}

// schedule draws steps without end. The same arguments of newSchedule give the same ones.
type schedule struct {
	rng     *rand.Rand
	kinds   []Kind
	deck    []Kind // what is left of kinds until it is shuffled again
	nodes   int
	longest time.Duration
	drawn   int
}

func newSchedule(seed uint64, kinds []Kind, nodes int, longest time.Duration) *schedule {
	return &schedule{rng: rand.New(rand.NewPCG(seed, 1)), kinds: kinds, nodes: nodes, longest: longest}
}

// shortest is so short that a node does not notice the fault.
const shortest = 100 * time.Millisecond

// next draws one: every kind has its turn before one comes again.
func (s *schedule) next() Step {
	if len(s.deck) == 0 {
		s.deck = slices.Clone(s.kinds)
		s.rng.Shuffle(len(s.deck), func(i, j int) { s.deck[i], s.deck[j] = s.deck[j], s.deck[i] })
	}
	s.drawn++
	step := Step{Number: s.drawn, Kind: s.deck[0]}
	s.deck = s.deck[1:]
	// Short faults are as interesting as long ones, so the logarithm of the length is uniform.
	factor := math.Pow(float64(s.longest)/float64(shortest), s.rng.Float64())
	step.For = time.Duration(float64(shortest) * factor).Round(10 * time.Millisecond)
	order := s.rng.Perm(s.nodes)
	step.Nodes = order[:min(traitOf(step.Kind).victims, s.nodes)]
	if step.Kind == Halves {
		step.Nodes = order[:s.nodes/2]
	}
	if step.Kind == Stutter {
		step.For = stutterTime
	}
	step.Loss = 0.05 + 0.35*s.rng.Float64()
	step.Orderly = s.rng.IntN(2) == 0
	// Three of four offsets are no multiple of the window of 4 s, so that the nodes disagree on when a window begins.
	step.Offset = time.Duration(s.rng.IntN(7200)-3600) * time.Second
	return step
}
