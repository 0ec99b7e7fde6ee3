package hybrid

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/failover"
	"github.com/jatah-io/jatah/hybrid/internal/forward"
)

// longOutage is a time after which the nodes have noticed an outage, and use no acting owner any more.
const longOutage = int64(failover.ActingPeriod) + 5*tick

// outage is a cluster of three in which the owner of "k" has been unresponsive for longOutage, but keeps its lease.
// The returned node has no backup of the key. It has used so many tokens of it before, in a row.
func outage(t testing.TB, s Spec, used int) (*world, *simNode) {
	w := quiet(t, 3, 0, s)
	o, _, n := w.roles("k")
	expect(t, "passed before the outage", []int{n.takes("k", used)}, used)
	w.sleep(2 * tick)
	w.mute(o)
	w.sleep(longOutage)
	return w, n
}

// The fallbacks that keep no bucket answer at once, and leave no backlog.
func TestUnresponsiveOwner(t *testing.T) {
	for f, want := range map[Fallback]Decision{
		FallbackAllow: {OK: true, Source: SourceAllow},
		FallbackDeny:  {Source: SourceDeny, RetryAfter: time.Duration(tick)},
		FallbackWait:  {Source: SourceDeny, RetryAfter: time.Duration(tick), Err: ErrUnavailable},
	} {
		w, n := outage(t, inMode(slow(5), Auto, f), 0)
		for i := range int64(20) {
			var d Decision
			p := n.limit.Begin(context.Background(), &d, "k", i%2, Plain)
			if p != nil || want != (Decision{OK: d.OK, Source: d.Source, RetryAfter: d.RetryAfter, Err: d.Err}) {
				t.Fatalf("fallback %v, cost %d: got %+v, want %+v", f, i%2, d, want)
			}
			w.sleep(tick)
		}
		if all := n.e.TakeAll(n.ctx(), []Take{n.user("k").wants(1)}); all.OK != want.OK ||
			!errors.Is(all.Err, want.Err) {
			t.Errorf("%v, a take-all: %+v", f, all)
		}
		w.restoreLinks()
		w.sleep(3 * tick)
		expect(t, f.String()+": passed afterwards", []int{n.takes("k", 10)}, 5)
	}
}

func TestACheckWithoutTheOwnerNamesTheFallback(t *testing.T) {
	_, n := outage(t, slow(5), 0)
	if d := n.takeSync("k", 0); !d.OK || d.Source != SourceShare {
		t.Errorf("got %v by %v, want it allowed by %v", d, d.Source, SourceShare)
	}
}

func TestShareIsAPartOfTheLastBalance(t *testing.T) {
	eachQuota(t, func(t *testing.T, s Spec) {
		for used, share := range map[int]int{0: 30, 30: 20, 90: 0} {
			w, n := outage(t, s, used)
			passed := n.takes("k", 100)
			w.sleep(3 * sec)
			d := n.takeSync("k", 1)
			if passed != share || d.OK || d.Err != nil || d.Source != SourceShare || d.RetryAfter <= 0 ||
				(d.RetryAfter > time.Second) != (used == 90) {
				t.Errorf("%d used: %d passed, want %d; then %+v", used, passed, share, d)
			}
			w.restoreLinks()
			w.sleep(sec)
			w.verifyQuotas()
		}
	})
}

// A node remembers the balance of a key that it has used only once if more than half is gone.
func TestShareOfAKeyThatWasUsedOnce(t *testing.T) {
	for used, share := range map[int64]int{45: 30, 48: 14, 90: 0} {
		w := quiet(t, 3, 0, slow(90))
		_, _, n := w.roles("k")
		n.spend("k", used)
		w.isolate(n)
		w.detect()
		w.sleep(10 * sec)
		expect(t, fmt.Sprint("passed after ", used), []int{n.takes("k", 100)}, share)
	}
}

// The owner charges nothing for the window that is over.
func TestShareOfAWindowIsNewWithTheWindow(t *testing.T) {
	w, n := outage(t, inMode(ruledBy("90/10s,algorithm=fixed_window"), Strict, FallbackShare), 60)
	old := n.takes("k", 100)
	w.run(11 * sec)
	next := n.takes("k", 100)
	w.restoreLinks()
	w.sleep(sec)
	expect(t, "passed in the old window, the next, and at the owner", []int{old, next, n.takes("k", 100)}, 10, 30, 60)
}

// The first request may cost all that the key had. A take-all that fails does not count as the first.
func TestDearFirstRequest(t *testing.T) {
	eachQuota(t, func(t *testing.T, s Spec) {
		w, n := outage(t, s, 30)
		if d := n.takeSync("k", 61); d.OK {
			t.Errorf("61 of 60: %+v", d)
		}
		w.mute(n)
		s.Name, s.Fallback = "denied", FallbackDeny
		takes := []Take{{Limit: n.limit, Key: "k", Cost: 50}}
		for i := range 10 {
			if key := fmt.Sprint(i); n.ownerOf(s.Name, key) != n.name {
				if all := n.e.TakeAll(n.ctx(), append(takes, Take{Limit: n.define(s), Key: key, Cost: 1})); all.OK {
					t.Errorf("a take-all with a key that is denied: %+v", all)
				}
			}
		}
		if dear, next := n.takeSync("k", 50), n.takeSync("k", 1); !dear.OK || dear.Source != SourceShare || next.OK {
			t.Errorf("50 of 60: %+v, and then %+v", dear, next)
		}
		w.restoreLinks()
		w.sleep(sec)
		w.verifyQuotas()
	})
}

// Each one waits until the node's bucket is full again.
func TestDearRequestsPassAtTheRateOfTheShare(t *testing.T) {
	w, n := outage(t, testSpec(30, 30), 0)
	for i := range 9 {
		if d := n.takeSync("k", 20); d.OK != (i%3 == 0) {
			t.Errorf("after %d ms: %+v", 700*i, d)
		}
		w.sleep(700 * ms)
	}
}

func TestDryRunPassesWithoutAnOwner(t *testing.T) {
	for _, f := range []Fallback{FallbackShare, FallbackWait, FallbackDeny} {
		s := slow(5)
		s.Fallback, s.DryRun = f, true
		_, n := outage(t, s, 5)
		if d := n.takeSync("k", 1); !d.OK || !d.DryRun || d.Err != nil {
			t.Errorf("%v: %+v", f, d)
		}
		all := n.e.TakeAll(n.ctx(), []Take{{Limit: n.limit, Key: "k", Cost: 1}})
		if !all.OK || !all.Decisions[0].DryRun {
			t.Errorf("%v, a take-all: %+v", f, all)
		}
	}
}

func TestShareIsNotGivenAgainUnderTheNextUnresponsiveOwner(t *testing.T) {
	w := quiet(t, 4, 0, slow(80))
	o, _, n := w.roles("k")
	w.mute(n)
	w.sleep(5 * tick)
	first := n.takes("k", 100)
	o.kill()
	w.sleep(2 * sec)
	expect(t, "passed under each owner", []int{first, n.takes("k", 100)}, 20, 0)
	w.restoreLinks()
	w.sleep(sec)
	w.verifyQuotas()
}

func TestFallbackOfAQueueSpacesDepartures(t *testing.T) {
	_, n := outage(t, ruledBy("30/s,algorithm=leaky_bucket,queue=30"), 0)
	last := n.takeSync("k", 1).Delay
	for range 5 {
		d := n.takeSync("k", 1)
		if !d.OK || d.Source != SourceShare || d.Delay-last < 99*time.Millisecond {
			t.Errorf("after one that departs in %v: %+v", last, d)
		}
		last = d.Delay
	}
}

func TestTheShareFollowsRefundsAndCharges(t *testing.T) {
	_, n := outage(t, slow(90), 0)
	u := n.user("k")
	for range 100 {
		u.passes(1)
		u.refund(1)
	}
	u.passes(1)
	u.charge(89)
	u.denied(1)
	u.passes(0)
	u.charge(10)
	u.denied(0)
}

func TestAShortTickDoesNotShortenTheAskTimeout(t *testing.T) {
	w := newWorld(t, scenarioSeed, 3, inMode(slow(90), Strict, FallbackWait), 1)
	w.cfg.Tick = 10 * time.Millisecond
	o, _, n := w.start(3).roles("k")
	w.mute(o)
	w.after(60*ms, w.restoreLinks)
	if d := n.takeSync("k", 1); !d.OK {
		t.Errorf("%+v", d)
	}
}

// The owner carries each take out, and its answers are lost. The backup's copy of the record has the takes.
func TestATakeIsNotCountedAgainstItself(t *testing.T) {
	for _, costs := range [][]int64{{666}, {100, 100}} {
		w := newWorld(t, scenarioSeed, 3, slow(1000), 1)
		w.cfg.ForwardTimeout = 150 * time.Millisecond // the copy arrives meanwhile
		o, backup, _ := w.start(3).roles("k")
		o.charge("k", 1000-668)
		w.sleep(2 * tick)
		w.lose = func(from, _ *simNode, kind byte) bool { return from == o && kind == forward.Kind }
		for i, cost := range costs {
			if d := backup.takeSync("k", cost); !d.OK {
				t.Errorf("take %d of %v, with 668 left: %+v", i, costs, d)
			}
		}
		w.restoreLinks()
		w.sleep(sec)
		w.verifyQuotas()
	}
}
