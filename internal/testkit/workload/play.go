// Package workload plays traffic against whole nodes in virtual time, for tests and benchmarks.
//
// It counts the decisions that wait for the network and the packets that they cost, and checks the decisions against
// one exact bucket for each key. A [Script] is any traffic. A [Workload] makes one from a recorded or generated trace,
// under limits that real services set.
package workload

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
)

// Request is one call of a node.
type Request struct {
	At      time.Duration // since its phase of the script began
	Node    int
	Parts   []Charge // all pass, or none
	Hostile bool     // from an attacker, whose waits are counted separately
}

// Charge is the cost of a request at one limit.
type Charge struct {
	Limit, Key string
	Cost       int64
}

// Script is traffic in two phases, each in the order of time. Waits and packets count only in the second.
type Script struct{ WarmUp, Measured []Request }

// Waits counts requests, and those of them during which virtual time has passed.
type Waits struct{ Requests, Waited int }

// Percent returns the share of the requests that waited.
func (w Waits) Percent() float64 { return 100 * float64(w.Waited) / float64(max(1, w.Requests)) }

func (w *Waits) add(waited bool) {
	w.Requests++
	if waited {
		w.Waited++
	}
}

// Figures are the results of a script.
type Figures struct {
	Ordinary, Hostile Waits
	Far               Waits   // the ordinary requests that leave at least half of the burst in an exact bucket
	Packets           float64 // of all nodes, for each request
	OverAdmission     float64 // the deepest debt of any exact bucket, in tokens
	FalseDenials      int     // denials of keys that have never been over their limit
	Utilization       float64 // what the other keys got, divided by what a single node would have given them
	Failed            int     // requests that got an error, or a decision by the fallback
	Guessed           int     // ordinary requests whose headers would omit the balance
	Bytes             float64 // of the packets, for each request
	Memory            int64   // what all nodes count in their budgets at the end; only Workload.Play sets it
}

// PercentNear returns the share of the ordinary requests that leave less than half of the burst.
func (f Figures) PercentNear() float64 {
	return 100 - 100*float64(f.Far.Requests)/float64(f.Ordinary.Requests)
}

func (f Figures) String() string {
	return fmt.Sprintf("%.1f%% of %d wait, %.1f%% are near their limit, %.1f%% of the others wait; %.2f packets each",
		f.Ordinary.Percent(), f.Ordinary.Requests, f.PercentNear(), f.Far.Percent(), f.Packets)
}

// Play sends the requests to nodes that all have the limits. Call it in the bubble of the nodes.
func (s Script) Play(t *testing.T, net *simnet.Network, nodes []*jatah.Node, limits []jatah.Limit) Figures {
	v := newVerdict(t, limits)
	send(t.Context(), nodes, s.WarmUp, v)
	before := net.Stats()
	f := send(t.Context(), nodes, s.Measured, v)
	f.Packets = float64(net.Stats().Packets-before.Packets) / float64(len(s.Measured))
	f.Bytes = float64(net.Stats().Bytes-before.Bytes) / float64(len(s.Measured))
	f.OverAdmission, f.FalseDenials, f.Utilization = v.overAdmission(), v.falseDenials, v.checker.Utilization()
	return f
}

// send sends each request at its time, and counts the waits and failures.
func send(ctx context.Context, nodes []*jatah.Node, requests []Request, v *verdict) (f Figures) {
	start := time.Now()
	var calls sync.WaitGroup
	var mu sync.Mutex
	for _, q := range requests {
		time.Sleep(q.At - time.Since(start))
		calls.Go(func() {
			sent, near := v.send(q.Parts)
			passed, failed, guessed := take(ctx, nodes[q.Node], q.Parts)
			v.answer(q.Parts, sent, passed)
			waited := time.Now().UnixNano() > sent
			mu.Lock()
			defer mu.Unlock()
			if failed {
				f.Failed++
			}
			if q.Hostile {
				f.Hostile.add(waited)
				return
			}
			f.Ordinary.add(waited)
			if guessed {
				f.Guessed++
			}
			if !near {
				f.Far.add(waited)
			}
		})
	}
	calls.Wait()
	return f
}

func take(ctx context.Context, node *jatah.Node, parts []Charge) (passed, failed, guessed bool) {
	reqs := make([]jatah.Request, len(parts))
	for i, part := range parts {
		l, _ := node.Lookup(part.Limit) // each node has all limits
		reqs[i] = jatah.Request{Limiter: l, Key: part.Key, Cost: part.Cost}
	}
	if len(reqs) > 1 {
		all := node.TakeAll(ctx, reqs)
		return all.OK, slices.ContainsFunc(all.Decisions, hasFailed), all.Decisions[0].Guessed
	}
	d := reqs[0].Limiter.Take(ctx, reqs[0].Key, reqs[0].Cost)
	return d.OK, hasFailed(d), d.Guessed
}

func hasFailed(d jatah.Decision) bool {
	return d.Err != nil || d.Source != jatah.SourceLocal && d.Source != jatah.SourceOwner
}
