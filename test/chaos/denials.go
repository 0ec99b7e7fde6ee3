package main

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/lib/envelope"
)

// denial is a denied request of a user within the limit.
type denial struct {
	span
	limit       string
	node, owner int // the node that got the request, and the key's owner while no member is missing
	cause       cause
	timeouts    []span // the earlier requests of the user that may have left tokens stranded
	text        string
}

// span is a part of the run.
type span struct{ from, to time.Duration }

func (s span) meets(from, to time.Duration) bool { return s.from <= to && from <= s.to }

// cause is the source of a denial.
type cause string

const (
	wronged        cause = "wronged"          // an owner, or a node that owed the user more: nothing excuses that
	beyondShare    cause = "beyond the share" // a node that could not reach the owner, and had served its share
	unavailable    cause = "unavailable"      // a node that could not reach the owner, with the 503 of wait
	strandedTokens cause = "stranded tokens"  // an owner that may have counted a request whose answer a fault lost
)

const (
	// failOver is how long a cluster may take to replace an owner, or to take a member back. The old lease must expire.
	failOver = envelope.Lease + time.Second
	// relayTime is how long a cluster may take to relay around a failed link.
	relayTime = 10 * time.Second
	// forwardTimeout is how long nodes wait for an owner.
	forwardTimeout = 50 * time.Millisecond
	// reportLag is how long a node may take to report its usage: two ticks.
	reportLag = 200 * time.Millisecond
)

// separates reports whether the event may have kept the denying node from reaching the key's owner. Graceful restarts
// and joins never do.
func (e event) separates(f denial) bool {
	bystander := e.stateless && !slices.Contains(e.nodes, f.node)
	if !traitOf(e.kind).loses || bystander {
		return false
	}
	until := failOver
	if f.cause == unavailable && e.losesBackups() {
		until += time.Second // the key is unavailable until it has refilled
	}
	if f.meets(e.injected.from, e.injected.to+until) { // all leases may end with a leader
		return true
	}
	if !f.meets(e.injected.from, e.over+until) {
		return false
	}
	switch e.kind {
	case Blackout, Loss:
		return true
	case Pause, Isolate, Halves: // the others have a new owner by now
		return slices.Contains(e.nodes, f.node)
	case OneWay, Corner: // one link has failed, which may also be the one from the owner to its backup or the leader
		atTheLink := slices.Contains(e.nodes, f.node) || slices.Contains(e.nodes, f.owner)
		return atTheLink && f.from <= e.injected.to+relayTime
	}
	return false
}

// The rulings on a denial.
const (
	counted  = "counted"
	inFault  = "in a fault"
	inAStall = "in a stall"
)

// ruling decides whether a denial counts as a false denial.
func (r *run) ruling(f denial) string {
	separates := func(d done) bool { return d.event.separates(f) }
	switch {
	case f.cause == wronged:
		return counted
	case f.cause == strandedTokens && slices.ContainsFunc(f.timeouts, r.disturbed):
		return inFault
	case f.cause == strandedTokens:
		return counted
	case slices.ContainsFunc(r.steps, separates):
		return inFault
	case r.stalledAround(f.span):
		return inAStall
	}
	return counted
}

// disturbed reports whether a fault or a measured stall explains why a request has timed out.
func (r *run) disturbed(request span) bool {
	return r.stalledAround(request) || slices.ContainsFunc(r.steps, func(d done) bool {
		return traitOf(d.event.kind).loses && d.event.overlaps(request.from, request.to)
	})
}

// share is the minimum that one node must serve a user while it cannot reach the owner.
type share struct {
	rate, burst float64 // of the user's limit
	members     float64
	known       float64 // the least balance that the node may know
	tokens      float64
	lost        float64       // tokens of requests without an answer: a paused node decides them all when it wakes
	at          time.Duration // when tokens was computed
	outage      bool          // the node's last answer came from the share
	used        bool          // any of its answers did
}

func (s *share) refill(now time.Duration) {
	refilled := s.rate / s.members * (now - s.at).Seconds()
	s.tokens = min(s.tokens+refilled, s.burst/s.members)
	s.at = now
	if !s.outage {
		s.tokens = min(s.tokens, s.known/s.members)
	}
}

// maySeemExhausted reports whether the node may have last seen the key with at most a twentieth of its burst. The
// fallback local gives such a key only a share.
func (s *share) maySeemExhausted() bool { return s.known-s.lost <= s.burst/20 }

// decided notes a decision from the share, and reports whether the node had to admit the request.
// A share is max(cost, b/K), so the first request may take the whole balance, except for the tokens that are stranded.
func (s *share) decided(when span, cost, stranded float64, allowed bool) (due bool) {
	s.refill(when.from)
	fitsShare := cost+tolerance <= s.tokens-s.lost
	fitsAsFirst := !s.used && s.lost == 0 && cost+tolerance <= s.known-stranded
	due = fitsShare || fitsAsFirst
	s.refill(when.to)
	if allowed {
		s.tokens -= cost
	}
	s.outage = true
	s.used = true
	return due
}
