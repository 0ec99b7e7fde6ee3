package main

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jatah-io/jatah/client"
)

// holding is the time for which a permit was certainly held: from its grant until just before the release request.
type holding struct {
	from, to time.Duration
}

// permitKey is one for all.
const permitKey = "hot"

// hold takes permits from one node and gives them back, one at a time.
func (l *load) hold(ctx context.Context, n *node) {
	for ctx.Err() == nil {
		held := false
		if n.running() != nil {
			held = l.holdOne(ctx, n)
		}
		if !held {
			pause(ctx, 2*l.pace)
		}
	}
}

// holdOne returns false if it got no permit.
func (l *load) holdOne(ctx context.Context, n *node) bool {
	troubled := n.troubled.Load() > 0
	p, d := n.client.Limiter(permits).Acquire(ctx, client.Key{permitKey}, permitTTL)
	done := l.now()
	if d.Err != nil {
		l.failed(ctx, n, troubled, d.Err)
		return false
	}
	l.decisions.Add(1)
	l.denied.note(permits, client.Key{permitKey}, d)
	if !d.OK {
		return false
	}
	pause(ctx, l.pace+rand.N(8*l.pace))
	h := holding{from: done, to: min(l.now(), time.Until(p.Expires())+l.now())}
	for try := 0; ; try++ {
		// The load may end before the permit is given back; then it expires.
		err := p.Release(ctx)
		giveUp := try > 5 || ctx.Err() != nil
		if err == nil || giveUp {
			break
		}
		pause(ctx, time.Second)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.permits = append(l.permits, h)
	return true
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// mostHeld returns the largest number of permits that were certainly held at once, and the time. It skips intervals in
// which a fault allows more.
func mostHeld(held []holding, excused func(time.Duration) bool) (n int, at time.Duration) {
	type edge struct {
		at time.Duration
		by int
	}
	var edges []edge
	for _, h := range held {
		if h.to > h.from {
			edges = append(edges, edge{h.from, 1}, edge{h.to, -1})
		}
	}
	slices.SortFunc(edges, func(a, b edge) int { return cmp.Or(cmp.Compare(a.at, b.at), a.by-b.by) })
	now := 0
	for _, e := range edges {
		now += e.by
		if now > n && !excused(e.at) {
			n = now
			at = e.at
		}
	}
	return n, at
}
