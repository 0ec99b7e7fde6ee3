package clustertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/facts"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func permits(most int64, ttl time.Duration) jatah.Limit {
	return jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: most, TTL: ttl}
}

func idOf(p *jatah.Permit) string { return (*hybrid.Permit)(p).ID() }

func TestPermitsAreNotTokens(t *testing.T) {
	n, jobs := lone(t, permits(2, time.Minute))
	ctx := t.Context()
	for what, err := range map[string]error{"take": jobs.Take(ctx, "k", 1).Err, "look": jobs.Take(ctx, "k", 0).Err,
		"refund": jobs.Refund(ctx, "k", 1).Err,
		"charge": jobs.Charge(ctx, "k", 1).Err, "reset": jobs.Reset(ctx, "k"),
		"batch": n.Batch(ctx, []jatah.Request{{Limiter: jobs, Key: "k", Cost: 1}})[0].Err} {
		expect.Is(t, what, err, hybrid.ErrConcurrency)
	}
	for _, ttl := range []time.Duration{-1, time.Minute + 1} {
		if _, d := jobs.Acquire(ctx, "k", ttl); !errors.Is(d.Err, hybrid.ErrTTL) {
			t.Errorf("a life of %v: got %+v, want ErrTTL", ttl, d)
		}
	}
	api := testnode.Limit(t, n, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1)})
	if _, d := api.Acquire(ctx, "k", 0); !errors.Is(d.Err, hybrid.ErrNotConcurrency) {
		t.Errorf("Acquire of tokens = %v, want ErrNotConcurrency", d)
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
	expect.Is(t, "the limit has gone", p.Release(ctx), jatah.ErrPermit)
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
				if p, d := h.limiter().Acquire(b.t.Context(), "k", 0); d.OK {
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
	expect.Has(t, "a second permit in dry run", d, expect.Values{"OK": true, "DryRun": true})
	if c == nil {
		t.Fatalf("got %v without a permit", d)
	}
	if err := errors.Join(c.Release(t.Context()), a.Release(t.Context())); err != nil {
		t.Error(err)
	}
	expect.Has(t, "after both releases", peek(t, jobs, "k"), expect.Values{"Held": 0, "Remaining": 1})
}

// acquireAll takes permits at the given hosts until none is free, in less than a second.
func (b *bubble) acquireAll(key string, hosts ...*host) (got []*jatah.Permit) {
	for range 8 {
		for _, h := range slices.Repeat(hosts, 6) {
			p, d := h.limiter().Acquire(b.t.Context(), key, 0)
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
				b.t.Errorf("round %d: %v", round, faults)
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
		p, _ = giver.limiter().Acquire(ctx, "k", 5*time.Second)
		if p == nil {
			time.Sleep(50 * time.Millisecond)
		}
		return p != nil
	})
	var faults []error
	left, err := internal(other.limiter()).Renew(ctx, "k", idOf(p), 20*time.Second)
	if err != nil || left < 19*time.Second {
		faults = append(faults, fmt.Errorf("renewed elsewhere for %v: %w", left, err))
	}
	if err := internal(other.limiter()).Release(ctx, "other", idOf(p)); !errors.Is(err, jatah.ErrPermit) {
		faults = append(faults, fmt.Errorf("under another key: %w", err))
	}
	var wg sync.WaitGroup
	results := make([]error, len(b.hosts))
	for i, at := range b.hosts {
		wg.Go(func() { results[i] = internal(at.limiter()).Release(ctx, "k", idOf(p)) })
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
		expect.Has(t, "Peek", peek(t, mustLimit(t, n, limit), "k"), expect.Values{"Held": 3, "Remaining": 0})
	})
}

func TestPermitsExpireAndAreRenewed(t *testing.T) {
	alone(t, permits(2, 10*time.Second), func(t *testing.T, _ *jatah.Node, jobs *jatah.Limiter) {
		ctx := t.Context()
		long, d := jobs.Acquire(ctx, "k", 0)
		wantAllowed(t, "the first permit", d, 1)
		short, d := jobs.Acquire(ctx, "k", time.Second)
		wantAllowed(t, "the second permit", d, 0)
		none, d := jobs.Acquire(ctx, "k", 0)
		wantDenied(t, "a third of two", d, 0)
		expect.Equal(t, "its permit", none, nil)
		expect.InRange(t, "its RetryAfter", d.RetryAfter, 1, jatah.Never-1)
		time.Sleep(1100 * time.Millisecond)
		expect.Is(t, "Release after the TTL", short.Release(ctx), jatah.ErrPermit)
		wantLeft(t, jobs, "k", 1)
		time.Sleep(8 * time.Second)
		for _, ttl := range []time.Duration{0, time.Second} { // a shorter TTL takes no time away
			if left, err := long.Renew(ctx, ttl); err != nil || left != 10*time.Second {
				t.Errorf("Renew(%v) = %v, %v, want 10s", ttl, left, err)
			}
		}
		time.Sleep(9 * time.Second)
		expect.Is(t, "Release after Renew", long.Release(ctx), nil)
		wantLeft(t, jobs, "k", 2)
	})
}

// A handler may go on working after its client has hung up.
func TestAPermitOutlivesItsContext(t *testing.T) {
	alone(t, permits(1, time.Minute), func(t *testing.T, _ *jatah.Node, jobs *jatah.Limiter) {
		ctx, hangUp := context.WithCancel(t.Context())
		p, _ := jobs.Acquire(ctx, "k", 0)
		hangUp()
		time.Sleep(time.Second)
		wantLeft(t, jobs, "k", 0)
		expect.Is(t, "Release", p.Release(ctx), nil)
		wantLeft(t, jobs, "k", 1)
	})
}

func TestPermitsOfACrashedNode(t *testing.T) {
	inBubble(t, 5, permits(6, 30*time.Second), 0, func(b *bubble) {
		b.start(3)
		victim, survivor, key := b.hosts[2], b.hosts[1], b.keyOf(b.hosts[0])
		for range 2 {
			survivor.limiter().Acquire(b.t.Context(), key, 0)
		}
		expect.Equal(t, "free permits", len(b.acquireAll(key, victim)), 4)
		victim.crash()
		time.Sleep(time.Second)
		expect.Equal(t, "free permits after the crash", len(b.acquireAll(key, b.up()...)), 4)
	})
}
