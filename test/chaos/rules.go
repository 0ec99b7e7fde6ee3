package main

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/envelope"
)

// rule is a limit under test, and how it is loaded.
type rule struct {
	name, algorithm, mode, fallback string
	rate, burst                     int64   // per second; tokens
	offered                         float64 // how many times the rate is requested, all nodes together
	even                            bool    // the same at each node
	with                            string  // taken together with this one, as take-all
	refunded                        bool    // a denied take-all returns its tokens
	checked                         bool    // it must admit its whole rate
}

// ruleSet returns the limits under test, each with a burst of 2 s of its rate.
func ruleSet(rate int64) []rule {
	b := 2 * rate
	return []rule{
		{name: "auto-wait", mode: "auto", fallback: "wait", rate: rate, burst: b, offered: 2.5, checked: true},
		{name: "auto-share", mode: "auto", fallback: "share", rate: rate, burst: b, offered: 2.5},
		{name: "auto-local", mode: "auto", fallback: "local", rate: rate, burst: b, offered: 2.5},
		{name: "strict-wait", mode: "strict", fallback: "wait", rate: rate, burst: b, offered: 2.5, checked: true},
		{name: "strict-share", mode: "strict", fallback: "share", rate: rate, burst: b, offered: 2.5},
		{name: "split", mode: "split", fallback: "wait", rate: rate, burst: b, offered: 2.5, even: true},
		{name: "window", algorithm: "sliding_window", mode: "auto", fallback: "wait", rate: rate,
			burst: 4 * rate, offered: 2.5},
		{name: "all-a", mode: "auto", fallback: "wait", rate: rate, burst: b, offered: 2, with: "all-b",
			refunded: true},
		{name: "all-b", mode: "auto", fallback: "wait", rate: 2 * rate, burst: 2 * b, refunded: true},
		{name: "light", mode: "auto", fallback: "wait", rate: rate, burst: b, offered: 0.2},
	}
}

// Further limits, whose utilization is not checked.
const (
	permits    = "permits" // of the algorithm concurrency
	maxPermits = 12
	permitTTL  = 20 * time.Second
	floodLimit = "flood"
	churnLimit = "churn" // in the files: what a reload changes
)

// definition is the limit as a line of the file.
func (r rule) definition() string {
	if r.algorithm == "sliding_window" {
		// The window is burst/rate seconds.
		return fmt.Sprintf("{name: %s, rate: %d/%ds, algorithm: %s, mode: %s, fallback: %s}",
			r.name, r.burst, r.burst/r.rate, r.algorithm, r.mode, r.fallback)
	}
	return fmt.Sprintf("{name: %s, rate: %d/s, burst: %d, mode: %s, fallback: %s}",
		r.name, r.rate, r.burst, r.mode, r.fallback)
}

func (r rule) request(n *node, key string) client.Request {
	return client.Request{Limiter: n.client.Limiter(r.name), Key: client.Key{key}, Cost: 1}
}

// event is a disturbance of the cluster. Its times count from the start of the run.
type event struct {
	from, to  time.Duration
	kind      Kind
	step      int // 0: the machine paused a node
	times     int // how many events of the promise it stands for
	nodes     []int
	stateless bool          // it affects only stateless nodes
	forward   bool          // the pause is a clock's step forward, which refills the keys of its node
	injected  span          // when the node was killed or stopped, or the network was partitioned
	over      time.Duration // when the fault ended
}

// overlaps reports whether the event touches an interval.
func (e event) overlaps(from, to time.Duration) bool { return span{e.from, e.to}.meets(from, to) }

// keepsMembers reports whether all nodes keep running and in touch during the event, so that no key moves.
func (e event) keepsMembers() bool {
	return slices.Contains([]Kind{Disk, Files, Clock, Reload, Limits, Keys}, e.kind)
}

// losesOwner reports whether the cluster may lose an owner without a handoff.
func (e event) losesOwner() bool { return traitOf(e.kind).loses && !e.stateless }

// losesBackups reports whether a key may lose its owner and its backup together.
func (e event) losesBackups() bool {
	return e.losesOwner() && slices.Contains([]Kind{Halves, Blackout, Loss}, e.kind)
}

// lost returns when the event may have taken an owner away.
func (e event) lost() span {
	if e.kind == OneWay || e.kind == Corner || e.kind == Loss { // the lease may end at any moment
		return span{e.injected.from, e.over}
	}
	return e.injected
}

// promise returns what owners may admit beyond b + r·t for an event, in a cluster of the given size.
//
//   - A lost owner: what it admitted but had not replicated. With fallback wait nothing, because the backup confirms
//     each response.
//   - An owner and its backup lost together: b. With wait nothing, because such a key is unavailable until it has
//     refilled. Only a stop of all nodes may lose that knowledge too.
//   - A pause: b, which also covers the node's escrow. With wait nothing.
//   - A clock that steps forward: b, also with wait, because the owner refills its keys. A step back: nothing.
//   - With split: b when K changes. The m nodes that are partitioned for t seconds keep their shares: m·r·t/K more.
func (r rule) promise(e event, unreplicated float64, nodes int) float64 {
	b := float64(r.burst)
	t := traitOf(e.kind)
	pauseWithoutWait := e.kind == Pause && r.fallback != "wait"
	backupKnowsAll := r.fallback == "wait" && e.kind != Blackout
	switch {
	case e.forward:
		return b
	case e.keepsMembers():
		return 0
	case r.mode == "split" && t.network:
		isolated := float64(max(1, len(e.nodes)))
		return b + isolated*float64(r.rate)*(e.to-e.from).Seconds()/float64(nodes)
	case r.mode == "split", pauseWithoutWait:
		return float64(e.times) * b
	case !e.losesOwner(), backupKnowsAll:
		return 0
	case e.losesBackups():
		return b
	}
	return unreplicated
}

// shift returns what a sliding window may admit beyond b + r·t because an event moves its key between clocks.
//
// A move ends the window up to half a window early, which frees b/2 tokens. An event moves a key at most twice, away
// from its owner and back. While only one clock is ahead, the second move cannot add to the first: it either reverses
// the shift, or is between clocks that agree. A window that starts again frees up to b, and so exceeds this bound.
func (r rule) shift(e event, events []event) float64 {
	movesKeys := !e.keepsMembers() && !e.stateless
	if r.algorithm != "sliding_window" || !movesKeys {
		return 0
	}
	return float64(min(clocksAhead(e.from, events), 2)) * float64(r.burst) / 2
}

// clocksAhead returns how many owners may be ahead of the machine's clock at a time. A node stays ahead after a step
// forward until it restarts.
func clocksAhead(at time.Duration, events []event) int {
	ahead := make(map[int]bool)
	for _, step := range events {
		if !step.forward || step.stateless || step.from > at {
			continue
		}
		node := step.nodes[0]
		restarted := slices.ContainsFunc(events, func(e event) bool {
			return e.restarts(node) && step.from < e.from && e.from < at && e.over <= at
		})
		if !restarted {
			ahead[node] = true
		}
	}
	return len(ahead)
}

// restarts reports whether the event replaces the process of a node.
func (e event) restarts(node int) bool {
	switch e.kind {
	case Rolling, Blackout:
		return true
	case Kill, Restart, Replace:
		return slices.Contains(e.nodes, node)
	}
	return false
}

// hasAllowance reports whether nodes spend tokens of the limit without forwarding. Each rule refills within seconds.
func (r rule) hasAllowance() bool { return r.mode == "auto" && r.fallback != "wait" }

// unreported returns the allowance whose usage may not reach the owners in time because of an event. It is m·a for m
// dead, paused or partitioned nodes, where each of K nodes has a = floor(b/2 / (K-1)) tokens of a key with burst b.
func (e event) unreported(burst int64, nodes int) float64 {
	return float64(e.unresponsive(nodes)) * allowance(burst, nodes)
}

// allowance returns a for a limit in mode auto.
func allowance(burst int64, nodes int) float64 { return float64(burst / 2 / int64(nodes-1)) }

// unresponsive returns how many of the nodes are dead, paused or partitioned.
func (e event) unresponsive(nodes int) int {
	switch e.kind {
	case Kill, Replace, Gone, Isolate, OneWay, Corner:
		return 1
	case Pause:
		return e.times
	case Halves, Preempt:
		return len(e.nodes)
	case Loss, Blackout:
		return nodes - 1
	}
	return 0
}

// tolerances returns the over-admission that the events allow the owners of a track.
func (t *track) tolerances(events []event, nodes int) (all []envelope.Tolerance) {
	if t.rule.refunded { // refunds can add one burst, with or without a fault
		all = append(all, envelope.Tolerance{To: math.MaxInt64, Tokens: float64(t.rule.burst)})
	}
	for _, e := range events {
		unreplicated := t.parts.Unreplicated(e.lost().from, e.lost().to, float64(t.rule.burst))
		n := t.rule.promise(e, unreplicated, nodes) + t.rule.shift(e, events)
		if t.rule.hasAllowance() {
			n += e.unreported(t.rule.burst, nodes)
		}
		if n > 0 {
			all = append(all, envelope.Tolerance{From: e.from, To: e.to, Tokens: n})
		}
	}
	return all
}
