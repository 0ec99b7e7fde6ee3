package clustertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/testkit/facts"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func permits(most int64, ttl time.Duration) jatah.Limit {
	return jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: most, TTL: ttl}
}

// lone is a node alone with one limit.
func lone(t *testing.T, l jatah.Limit) (*jatah.Node, *jatah.Limiter) {
	t.Helper()
	n := testnode.Start(t, jatah.Config{})
	lim := testnode.Limit(t, n, l)
	return n, lim
}

// A permit lives exactly as long as its handler, even if the handler panics, a later check denies, or the client goes
// away.
func TestAPermitLivesAsLongAsItsHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, jobs := lone(t, permits(1, time.Minute))
		inFlight := func() int64 {
			st, err := jobs.Peek(t.Context(), "k")
			if err != nil {
				t.Fatal(err)
			}
			return st.Held
		}
		handle := func(ctx context.Context, work func(context.Context)) (ok bool) {
			defer func() { _ = recover() }()
			p, d := jobs.Acquire(ctx, "k", 0)
			if !d.OK {
				return false
			}
			defer p.Release(ctx)
			ok = true // also if work panics
			work(ctx)
			return ok
		}
		handle(t.Context(), func(context.Context) { panic("the handler fails") })
		if n := inFlight(); n != 0 {
			t.Errorf("after a panic %d are in flight", n)
		}
		ctx, hangUp := context.WithCancel(t.Context())
		var done sync.WaitGroup
		done.Go(func() { handle(ctx, func(context.Context) { time.Sleep(1900 * time.Millisecond) }) })
		time.Sleep(100 * time.Millisecond)
		hangUp()
		time.Sleep(time.Second)
		if handle(t.Context(), func(context.Context) {}) {
			t.Error("a second handler ran beside the one whose client has gone")
		}
		done.Wait()
		if !handle(t.Context(), func(context.Context) {}) {
			t.Error("the permit did not come back with the end of the handler")
		}
		denied := 0
		for range 5 { // a check that comes after the permit denies
			handle(t.Context(), func(context.Context) { denied++ })
		}
		if n := inFlight(); n != 0 || denied != 5 {
			t.Errorf("%d were denied afterwards, want 5; %d are in flight", denied, n)
		}
	})
}

func idOf(p *jatah.Permit) string { return (*hybrid.Permit)(p).ID() }

func TestPermitsExpireAndAreRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, jobs := lone(t, permits(2, 10*time.Second))
		ctx := t.Context()
		a, d := jobs.Acquire(ctx, "k", 0)
		if !d.OK || d.Remaining != 1 {
			t.Fatalf("%+v", d)
		}
		b, d := jobs.Acquire(ctx, "k", time.Second)
		if !d.OK || d.Remaining != 0 || idOf(a) == idOf(b) || !strings.HasSuffix(idOf(b), "@"+n.Name()) {
			t.Fatalf("%s %s %+v", idOf(a), idOf(b), d)
		}
		if c, d := jobs.Acquire(ctx, "k", 0); c != nil || d.OK || d.Err != nil || d.RetryAfter == jatah.Never ||
			d.RetryAfter <= 0 {
			t.Errorf("a third of two: %+v", d)
		}
		time.Sleep(1100 * time.Millisecond)
		if err := b.Release(ctx); !errors.Is(err, jatah.ErrPermit) {
			t.Errorf("it has expired: %v", err)
		}
		c, d := jobs.Acquire(ctx, "k", 0)
		if !d.OK {
			t.Fatalf("after one has expired: %+v", d)
		}
		time.Sleep(8 * time.Second)
		if left, err := a.Renew(ctx, 0); err != nil || left != 10*time.Second {
			t.Errorf("renewed for %v: %v", left, err)
		}
		if left, err := a.Renew(ctx, time.Second); err != nil || left != 10*time.Second {
			t.Errorf("a shorter life took away time: %v left, %v", left, err)
		}
		time.Sleep(9 * time.Second)
		if err := internal(jobs).Release(ctx, "k", idOf(a)); err != nil {
			t.Errorf("it was renewed: %v", err)
		}
		for _, id := range []string{idOf(a), idOf(c), "", "x", "x@nobody", strings.ToLower(idOf(a))} {
			if err := internal(jobs).Release(ctx, "k", id); !errors.Is(err, jatah.ErrPermit) {
				t.Errorf("%q: %v", id, err)
			}
		}
		if st, _ := jobs.Peek(ctx, "k"); st.Held != 0 || st.Remaining != 2 {
			t.Errorf("%+v", st)
		}
	})
}

func TestPermitsAreNotTokens(t *testing.T) {
	n, jobs := lone(t, permits(2, time.Minute))
	ctx := t.Context()
	for what, err := range map[string]error{"take": jobs.Take(ctx, "k", 1).Err, "look": jobs.Take(ctx, "k", 0).Err,
		"refund": jobs.Refund(ctx, "k", 1).Err,
		"charge": jobs.Charge(ctx, "k", 1).Err, "reset": jobs.Reset(ctx, "k"),
		"batch": n.Batch(ctx, []jatah.Request{{Limiter: jobs, Key: "k", Cost: 1}})[0].Err} {
		if !errors.Is(err, hybrid.ErrConcurrency) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for _, ttl := range []time.Duration{-1, time.Minute + 1} {
		if _, d := jobs.Acquire(ctx, "k", ttl); !errors.Is(d.Err, hybrid.ErrTTL) {
			t.Errorf("a life of %v: %+v", ttl, d)
		}
	}
	api, err := testnode.Define(n, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1)})
	if err != nil {
		t.Fatal(err)
	}
	if _, d := api.Acquire(ctx, "k", 0); !errors.Is(d.Err, hybrid.ErrNotConcurrency) {
		t.Errorf("%+v", d)
	}
	if err := internal(api).Release(ctx, "k", "x"); !errors.Is(err, hybrid.ErrNotConcurrency) {
		t.Error(err)
	}
	var none *jatah.Permit
	if err := none.Release(ctx); err != nil {
		t.Errorf("a nil permit: %v", err)
	}
	for says, l := range map[string]jatah.Limit{
		"max":                    {Name: "x", Algorithm: jatah.Concurrency},
		"rate":                   {Name: "x", Algorithm: jatah.Concurrency, Max: 1, Rate: jatah.PerSecond(1)},
		"ttl":                    {Name: "x", Algorithm: jatah.Concurrency, Max: 1, TTL: -1},
		"ttl is":                 {Name: "x", Rate: jatah.PerSecond(1), TTL: time.Second},
		"max does not apply":     {Name: "x", Rate: jatah.PerSecond(1), Max: 1},
		"concurrency ... remove": {Name: "api", Algorithm: jatah.Concurrency, Max: 1},
	} {
		if _, err := testnode.Define(n, l); !errors.Is(err, jatah.ErrLimit) || !facts.In(err.Error(), says) {
			t.Errorf("%+v: %v, which does not say %q", l, err, says)
		}
	}
	if l := jobs.Limit(); !testnode.Equal(l, permits(2, time.Minute)) {
		t.Errorf("the definition came back as %+v", l)
	}
	p, _ := jobs.Acquire(ctx, "k", 0)
	testnode.Remove(n, "jobs")
	if err := p.Release(ctx); !errors.Is(err, jatah.ErrPermit) {
		t.Errorf("the limit has gone: %v", err)
	}
}

// In mode split, each node gives its share in whole permits. A dry run always gives a permit, but does not count those
// beyond the limit.
func TestPermitsInSplitAndDryRun(t *testing.T) {
	l := permits(4, time.Minute)
	l.Mode = jatah.Split
	inBubble(t, 3, l, 1, func(b *bubble) {
		b.start(3)
		var held []*jatah.Permit
		for _, h := range b.up() {
			for range 4 {
				if p, d := h.life.Load().lim.Acquire(b.t.Context(), "k", 0); d.OK {
					held = append(held, p)
				}
			}
		}
		if len(held) != 4 {
			b.t.Errorf("three nodes gave %d of 4", len(held))
		}
		for _, p := range held {
			if err := p.Release(b.t.Context()); err != nil {
				b.t.Error(err)
			}
		}
	})
	l = permits(1, time.Minute)
	l.DryRun = true
	_, jobs := lone(t, l)
	a, _ := jobs.Acquire(t.Context(), "k", 0)
	c, d := jobs.Acquire(t.Context(), "k", 0)
	if !d.OK || !d.DryRun || c == nil {
		t.Fatalf("%+v", d)
	}
	if err := errors.Join(c.Release(t.Context()), a.Release(t.Context())); err != nil {
		t.Error(err)
	}
	if st, _ := jobs.Peek(t.Context(), "k"); st.Held != 0 || st.Remaining != 1 {
		t.Errorf("%+v", st)
	}
}

// acquireAll takes permits at the given hosts until none is free, in less than a second.
func (b *bubble) acquireAll(key string, hosts ...*host) (got []*jatah.Permit) {
	for range 8 {
		for _, h := range slices.Repeat(hosts, 6) {
			p, d := h.life.Load().lim.Acquire(b.t.Context(), key, 0)
			if d.Err != nil {
				b.t.Fatal(d.Err)
			}
			if d.ResetAfter != jatah.Never {
				b.t.Errorf("nobody knows when permits come back, and the answer says in %v: %+v", d.ResetAfter, d)
			}
			if d.OK {
				got = append(got, p)
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
	return got
}

func TestPermitsOfACrashedNode(t *testing.T) {
	for _, mode := range []jatah.Mode{jatah.Auto, jatah.Strict} {
		for _, ttl := range []time.Duration{time.Second, 30 * time.Second} {
			l := permits(6, ttl)
			l.Mode = mode
			inBubble(t, 5, l, 1, func(b *bubble) {
				b.start(3)
				x := b.hosts[2]
				key := "k"
				for b.find(key) == x {
					key += "k"
				}
				rest := b.others(x)
				held := b.acquireAll(key, x)
				if len(held) != 6 {
					b.t.Fatalf("%v: one node got %d of 6", mode, len(held))
				}
				if ttl > time.Second {
					if p, d := rest[0].life.Load().lim.Acquire(b.t.Context(), key, 0); p != nil || d.OK {
						b.t.Errorf("a seventh: %+v", d)
					}
				}
				x.crash()
				free := b.within(time.Second, "a permit of the crashed node is free", func() bool {
					p, d := rest[0].life.Load().lim.Acquire(b.t.Context(), key, 0)
					if d.OK {
						_ = p.Release(b.t.Context())
					} else {
						time.Sleep(50 * time.Millisecond)
					}
					return d.OK
				})
				b.t.Logf("%v, ttl %v: free after %v", mode, ttl, free)
				if got := b.acquireAll(key, rest...); len(got) != 6 && ttl > time.Second {
					b.t.Errorf("%v: %d of 6 permits are free", mode, len(got))
				}
			})
		}
	}
}

// Any node can release or renew a permit. Each call takes effect once, even on a bad network.
func TestPermitsReleasedElsewhere(t *testing.T) {
	inBubble(t, 7, permits(3, 30*time.Second), 1, func(b *bubble) {
		b.start(3)
		b.weather(rough(0.05))
		// Lost packets can make an owner unresponsive. A node then answers as well as it can, and tells the owner later.
		const rounds = 12
		checked := 0
		for round := range rounds {
			b.within(10*time.Second, "the owner to hear of earlier rounds", b.owesNothing)
			before := b.unanswered()
			faults := b.releaseElsewhere(b.hosts[round%3], b.hosts[(round+1)%3])
			if b.unanswered() > before {
				continue
			}
			checked++
			if faults != nil {
				b.t.Error(faults)
			}
		}
		if checked < rounds/2 {
			b.t.Errorf("the owner has answered in only %d of %d rounds", checked, rounds)
		}
		b.weather(rough(0))
		time.Sleep(5 * time.Second)
		if got := b.acquireAll("k", b.hosts...); len(got) != 3 {
			b.t.Errorf("in the end %d of 3 are free", len(got))
		}
	})
}

// unanswered counts the requests of all nodes that got no answer from an owner.
func (b *bubble) unanswered() (n uint64) {
	for _, h := range b.hosts {
		stats := internalNode(h.life.Load().node).Engine().Stats()
		n += stats.TimedOut + stats.Unresponsive
	}
	return n
}

// owesNothing says that no node has anything left to tell an owner.
func (b *bubble) owesNothing() bool {
	time.Sleep(50 * time.Millisecond)
	hasBacklog := func(h *host) bool { return internalNode(h.node()).Engine().Stats().Backlogs > 0 }
	return !slices.ContainsFunc(b.hosts, hasBacklog)
}

// releaseElsewhere acquires a permit at one host, renews it at another, and releases it at all hosts at once.
// It returns what was wrong, given that the owner has answered each time.
func (b *bubble) releaseElsewhere(giver, other *host) error {
	ctx := b.t.Context()
	var p *jatah.Permit
	b.within(10*time.Second, "a permit", func() bool {
		p, _ = giver.life.Load().lim.Acquire(ctx, "k", 5*time.Second)
		if p == nil {
			time.Sleep(50 * time.Millisecond)
		}
		return p != nil
	})
	var faults []error
	left, err := internal(other.life.Load().lim).Renew(ctx, "k", idOf(p), 20*time.Second)
	if err != nil || left < 19*time.Second {
		faults = append(faults, fmt.Errorf("renewed elsewhere for %v: %w", left, err))
	}
	if err := internal(other.life.Load().lim).Release(ctx, "other", idOf(p)); !errors.Is(err, jatah.ErrPermit) {
		faults = append(faults, fmt.Errorf("under another key: %w", err))
	}
	var wg sync.WaitGroup
	results := make([]error, len(b.hosts))
	for i, at := range b.hosts {
		wg.Go(func() { results[i] = internal(at.life.Load().lim).Release(ctx, "k", idOf(p)) })
	}
	wg.Wait()
	done := 0
	for _, err := range results {
		if err == nil {
			done++
		} else if !errors.Is(err, jatah.ErrPermit) {
			faults = append(faults, fmt.Errorf("release: %w", err))
		}
	}
	if done != 1 {
		faults = append(faults, fmt.Errorf("released at three nodes at once, %d of them did it", done))
	}
	return errors.Join(faults...)
}

func TestPeekCountsPermitsAboveALoweredMax(t *testing.T) {
	limit := jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 3}
	alone(t, limit, func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
		for range limit.Max {
			l.Acquire(t.Context(), "k", 0)
		}
		limit.Max = 1
		if st, err := mustLimit(t, n, limit).Peek(t.Context(), "k"); err != nil || st.Held != 3 || st.Remaining != 0 {
			t.Errorf("%+v, %v", st, err)
		}
	})
}
