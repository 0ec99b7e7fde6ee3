package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/client"
)

// track is one key of a limit, of which every admission is recorded. Safe for concurrent use.
type track struct {
	rule rule
	key  string

	mu      sync.Mutex
	sharing map[*node]bool // the last decision of the node came from its fallback
	subject
}

func newTrack(r rule, key string) *track {
	// A sliding window admits no more than a bucket with its count as the burst, apart from the rounding of one token.
	most, err := bucket.Compile(bucket.Spec{Rates: []bucket.Rate{bucket.Per(r.rate, time.Second)}, Burst: r.burst})
	if err != nil {
		panic(err) // Options has checked the rate
	}
	t := &track{rule: r, key: key, sharing: map[*node]bool{}}
	t.name, t.most.Meters, t.most.Excess = r.name+" "+key, []*bucket.Meter{most}, 1
	t.waits, t.whole, t.shifts = r.fallback == "wait", r.fallback == "local", r.mode == "split" || r.algorithm != ""
	if r.refunded { // the tokens of a denied take-all refill before they return
		t.most.Excess += r.burst
	}
	return t
}

// add records one decision. Of the denials, it keeps only those that begin or end a share.
func (t *track) add(n *node, sent, done time.Duration, d client.Decision) {
	t.mu.Lock()
	defer t.mu.Unlock()
	byFallback := d.Source == "fallback"
	if d.Cost = 1; d.OK || t.sharing[n] != byFallback {
		t.answers = append(t.answers, answer{span: span{sent, done}, Decision: d, node: n.index})
	}
	t.sharing[n] = byFallback
}

// between is how many were admitted with answers in a part of the run.
func (t *track) between(from, to time.Duration) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range t.answers {
		if a.OK && from <= a.to && a.to < to {
			n++
		}
	}
	return n
}

// load sends requests and records their results. It is safe for concurrent use.
type load struct {
	begin  time.Time
	nodes  []*node
	tracks []*track // in the order of the rules
	pace   time.Duration

	decisions    atomic.Int64
	lastFallback atomic.Int64 // when a decision was last made by a fallback, in time since begin
	denied       deniedKeys

	mu      sync.Mutex
	flashes []*track
	wrong   []failure // at nodes that no fault had touched
	stalls  []span    // in which a node answered no ping
	permits []holding
}

func newLoad(nodes []*node, rules []rule) *load {
	l := &load{begin: time.Now(), nodes: nodes, pace: chaosPace}
	for _, r := range rules {
		l.tracks = append(l.tracks, newTrack(r, "hot"))
	}
	return l
}

func (l *load) now() time.Duration { return time.Since(l.begin) }

func (l *load) track(name string) *track {
	for _, t := range l.tracks {
		if t.rule.name == name {
			return t
		}
	}
	return nil
}

// How often each stream sends. A soak sends larger batches less often, to leave CPU time to the nodes.
const (
	chaosPace = 50 * time.Millisecond
	soakPace  = time.Second
)

// run sends requests until ctx ends. Every node has a stream for each limit.
func (l *load) run(ctx context.Context) {
	var streams sync.WaitGroup
	defer streams.Wait()
	nodes := len(l.nodes) - 1        // the guest is no part of what is offered
	pace := max(l.pace, 2*chaosPace) // twice as many batches would saturate two processors
	for i, t := range l.tracks {
		if t.rule.offered == 0 {
			continue
		}
		for j, n := range l.nodes {
			// One node gets more of the load than the others. Each limit favours another node.
			skew := 0.75
			switch {
			case t.rule.even:
				skew = 1
			case j == i%nodes:
				skew = 0.25*float64(nodes) + 0.75
			}
			each := t.rule.offered * float64(t.rule.rate) / float64(nodes) * skew * pace.Seconds()
			streams.Go(func() {
				// The limits take turns. If all streams sent at the same moment, the load itself would stall the nodes.
				pause(ctx, pace*time.Duration(i)/time.Duration(len(l.tracks)))
				l.stream(ctx, t, n, each, pace)
			})
		}
	}
	for _, n := range l.nodes {
		streams.Go(func() { l.probe(ctx, n) })
		for range 4 {
			streams.Go(func() { l.hold(ctx, n) })
		}
	}
}

// stream sends a number of takes to one node at every tick. Fractions carry over to later ticks.
func (l *load) stream(ctx context.Context, t *track, n *node, each float64, pace time.Duration) {
	tick := time.NewTicker(pace)
	defer tick.Stop()
	due := 0.0
	for ctx.Err() == nil {
		if n.running() != nil {
			due += each
			if due >= 1 {
				l.takes(ctx, t, n, int(due))
				due -= float64(int(due))
			}
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// takes sends several takes for one key in a single request.
func (l *load) takes(ctx context.Context, t *track, n *node, times int) {
	if t.rule.with != "" {
		for range times {
			l.takeAll(ctx, t, l.track(t.rule.with), n)
		}
		return
	}
	requests := make([]client.Request, times)
	for i := range requests {
		requests[i] = t.rule.request(n, t.key)
	}
	troubled := n.troubled.Load() > 0
	sent := l.now()
	results := n.client.Batch(ctx, requests)
	done := l.now()
	for _, r := range results {
		if r.Err != nil {
			l.failed(ctx, n, troubled, r.Err)
			continue
		}
		l.decided(t, n, sent, done, r)
	}
}

func (l *load) takeAll(ctx context.Context, a, b *track, n *node) {
	troubled := n.troubled.Load() > 0
	sent := l.now()
	all := n.client.TakeAll(ctx, []client.Request{a.rule.request(n, a.key), b.rule.request(n, b.key)})
	done := l.now()
	if all.Err != nil {
		l.failed(ctx, n, troubled, all.Err)
		return
	}
	for i, t := range []*track{a, b} {
		d := all.Decisions[i]
		d.OK = all.OK // or it would have passed alone, and was not charged
		l.decided(t, n, sent, done, d)
	}
}

func (l *load) decided(t *track, n *node, sent, done time.Duration, d client.Decision) {
	l.decisions.Add(1)
	l.denied.note(t.rule.name, client.Key{t.key}, d)
	t.add(n, sent, done, d)
	byFallback := d.Source != "local" && d.Source != "owner"
	if byFallback && t.rule.mode != "split" {
		l.lastFallback.Store(int64(done))
	}
}

// probe sends single takes, which do not share the path of batches.
func (l *load) probe(ctx context.Context, n *node) {
	tick := time.NewTicker(l.pace)
	defer tick.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		if n.running() != nil {
			t := l.tracks[i%len(l.tracks)]
			troubled := n.troubled.Load() > 0
			sent := l.now()
			d := n.client.Limiter(t.rule.name).Take(ctx, client.Key{t.key}, 1)
			done := l.now()
			if d.Err != nil {
				l.failed(ctx, n, troubled, d.Err)
			} else {
				l.decided(t, n, sent, done, d)
			}
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// flash requests the same new keys at all nodes at once. Full keys are the worst case for nodes that reach no owner.
func (l *load) flash(ctx context.Context, name string, length time.Duration, rules []rule) {
	var streams sync.WaitGroup
	ctx, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	for _, r := range rules {
		t := newTrack(r, name)
		l.mu.Lock()
		l.flashes = append(l.flashes, t)
		l.mu.Unlock()
		for _, n := range l.nodes {
			// Together the nodes receive five times the burst within a quarter of a second.
			each := 5 * float64(r.burst) / float64(len(l.nodes)) / 10
			streams.Go(func() { l.stream(ctx, t, n, each, chaosPace/2) })
		}
	}
	streams.Wait()
}

// failed records a request without a decision. troubled reports whether a fault affected the node at the time.
func (l *load) failed(ctx context.Context, n *node, troubled bool, err error) {
	if ctx.Err() != nil {
		return // the load ends
	}
	kind := kindOf(err)
	l.mu.Lock()
	defer l.mu.Unlock()
	if isUnavailable(err) { // the users show whether that happens outside faults
		l.lastFallback.Store(int64(l.now()))
		return
	}
	if troubled || n.troubled.Load() > 0 {
		return
	}
	l.wrong = append(l.wrong, failure{l.now(), n.index, kind, err.Error()})
}

// failure is a request without a decision at a node that no fault had touched.
type failure struct {
	at   time.Duration
	node int
	kind string
	text string
}

// Kinds of errors that a busy machine makes.
const (
	late   = "no answer in time"
	unused = "connection closed before its first use"
)

// kindOf sorts an error without its details.
func kindOf(err error) string {
	var p *client.Problem
	var timeout net.Error
	switch {
	case errors.As(err, &p):
		return fmt.Sprintf("%d %s", p.Status, strings.TrimPrefix(p.Type, "urn:jatah:problem:"))
	case errors.Is(err, errUnused):
		return unused
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	case errors.As(err, &timeout) && timeout.Timeout(), errors.Is(err, context.DeadlineExceeded):
		return late
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE), errors.Is(err, io.EOF),
		errors.Is(err, io.ErrUnexpectedEOF):
		return "connection broken"
	}
	return "other"
}
