package hybrid

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/longer"
)

func permitSpec(most int64, ttl time.Duration) Spec {
	return Spec{Name: "api", Algorithm: Concurrency, Max: most, TTL: ttl}
}

// impatient is the context of a caller that does not wait. Its request goes on without it.
func impatient() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// acquires takes permits until the first refusal, and returns their number.
func (n *simNode) acquires(key string) (got int) {
	for ; int64(got) <= n.w.spec.Max; got++ {
		if p, _ := n.limit.Acquire(n.ctx(), key, 0); p == nil {
			break
		}
	}
	return got
}

// jobs acquire permits, renew them, and release them after a random time.
type jobs struct {
	*world
	held map[*Permit]*simNode // given by owners, to processes that were never taken for dead since
	peak int64
}

func (j *jobs) begin(n *simNode, key string) {
	p, r, _ := n.limit.newPermit(key, 0, true)
	r.startThen(n.e.Now(), func(r *request) {
		_, d := p.acquired(r)
		if !d.OK {
			return
		}
		if d.Source != SourceShare {
			j.held[p] = n
		}
		work := j.uniform(6 * sec)
		n.after(work/2, func() { _, _ = n.limit.Renew(impatient(), key, p.id, 0) })
		n.after(work, func() {
			delete(j.held, p)
			_ = n.limit.Release(impatient(), key, p.id)
		})
	})
	n.settle()
}

func (j *jobs) count() {
	held, alive := map[string]int64{}, j.alive()
	for p, n := range j.held {
		forgot := func(o *simNode) bool { return o.view[n.id] == 0 }
		if !n.alive || p.l.e != n.e || n.e.closed() || slices.ContainsFunc(alive, forgot) {
			delete(j.held, p)
		} else if held[p.key]++; held[p.key] > j.spec.Max {
			j.t.Fatalf("at %d ms more than %d permits of %s are held", j.now/ms, j.spec.Max, p.key)
		}
		j.peak = max(j.peak, held[p.key])
	}
}

// No fault lets more permits be held than there are, and none leaks: their time to live outlasts the test.
func TestPermitsUnderFaults(t *testing.T) {
	for i, faults := range faultRows(longer.On()) {
		eachSeed(t, faults, func(t *testing.T, seed uint64) {
			c := []struct {
				most, keys int
				loss       float64
				fallback   Fallback
			}{{5, 2, 0.02, FallbackShare}, {12, 2, 0.2, FallbackWait}, {1, 12, 0.2, FallbackWait}}[(int(seed)+i)%3]
			w := newWorld(t, seed, 8, permitSpec(int64(c.most), time.Hour).in(Hybrid, c.fallback), c.keys)
			j, nodes, on := &jobs{world: w, held: map[*Permit]*simNode{}}, 3+w.rng.IntN(5), true
			t.Logf("%d nodes, %+v", nodes, c)
			w.loss = c.loss
			w.start(nodes).every(sec/int64(2*c.most*c.keys), func() {
				if n := w.nodes[w.rng.IntN(nodes+1)]; on && n.serves() {
					j.begin(n, w.keys[w.rng.IntN(c.keys)])
				}
				j.count()
			})
			w.suffer(faults, nodes, func() {})
			on = false
			w.recover()
			for _, key := range w.keys {
				got := []int{int(j.peak), w.alive()[0].acquires(key)}
				expect(t, "held at once, and free in the end", got, c.most, c.most)
			}
		})
	}
}

func TestChangesOfOwnerKeepPermits(t *testing.T) {
	for _, name := range []string{"join and leave", "crash", "restart", "crash and join at once", "pause of all"} {
		w := newWorld(t, *firstSeed, 4, permitSpec(4, time.Hour).in(Hybrid, FallbackWait), 10).start(3)
		o, other, holder := w.roles(w.keys[0])
		for _, key := range w.keys {
			expect(t, "acquired", []int{holder.acquires(key)}, 4)
		}
		j := &jobs{world: w, held: map[*Permit]*simNode{}}
		w.every(3*ms, func() {
			if other.serves() {
				j.begin(other, w.keys[w.rng.IntN(len(w.keys))])
			}
			if len(j.held) > 0 {
				t.Fatalf("%s: a fifth permit was given at %d ms", name, w.now/ms)
			}
		})
		changes[name](w, o)
		w.sleep(2 * sec)
	}
}

// A permit for a client elsewhere lasts until its time is over.
func TestACrashFreesThePermitsOfItsProcessOnly(t *testing.T) {
	for i := range 6 {
		w := quiet(t, 3, 0, permitSpec(4, 10*time.Second))
		holder, other := w.nodes[i%3], w.nodes[(i+1)%3]
		holder.limit.AcquireFor(holder.ctx(), "k", 0)
		holder.acquires("k")
		if holder.kill(); i >= 3 {
			w.revive(holder)
		}
		w.sleep(3 * sec)
		soon := other.acquires("k")
		w.sleep(8 * sec)
		expect(t, "free soon, and after the time to live", []int{soon, other.acquires("k")}, 3, 1)
	}
}

func TestALostAnswerLeaksNoPermit(t *testing.T) {
	w := quiet(t, 3, 0, permitSpec(4, time.Hour).in(Hybrid, FallbackWait))
	o, other, n := w.roles("k")
	w.cut[[2]int{o.id, n.id}] = true
	unanswered := n.acquires("k")
	w.mend()
	w.sleep(2 * sec)
	expect(t, "acquired without an answer, and free later", []int{unanswered, other.acquires("k")}, 0, 4)
}

func TestAReleaseElsewhereMayOvertakeAPermitOfTheFallback(t *testing.T) {
	for key, free := range map[string]int{"k": 4, "another key": 3} {
		w := quiet(t, 3, 0, permitSpec(4, time.Hour))
		o, other, giver := w.roles("k")
		w.lose = func(from, to *simNode, _ byte) bool { return from == giver && to == o }
		p, _ := giver.limit.AcquireFor(giver.ctx(), "k", 0)
		_ = other.limit.Release(other.ctx(), key, p.ID())
		w.mend()
		w.sleep(2 * sec)
		expect(t, "free after a release for "+key, []int{other.acquires("k")}, free)
	}
}

func TestAReleaseThatTheBackupMissedOutlastsItsOwner(t *testing.T) {
	w := quiet(t, 3, 0, permitSpec(4, time.Hour))
	o, _, n := w.roles("k")
	first, _ := o.limit.AcquireFor(o.ctx(), "k", 0)
	w.isolate(o)
	_, _ = o.limit.Renew(o.ctx(), "k", first.ID(), 0) // so that the owner finds its backup silent
	_ = o.limit.Release(o.ctx(), "k", first.ID())
	w.sleep(3 * sec)
	n.limit.AcquireFor(n.ctx(), "k", 0)
	w.mend()
	w.sleep(3 * sec)
	expect(t, "free", []int{n.acquires("k")}, 3)
}
