package hybrid_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/usage"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/model"
)

// A role is what a node of three is to the key "k".
type role int

const (
	theOwner role = iota
	theBackup
	theThird
)

// withCPULimits returns the users of "k" in a cluster of three, in which the nodes of some roles announce a CPU limit.
func withCPULimits(t testing.TB, s Spec, limited ...role) (home, backup, third user) {
	return withCPULimitsAnd(t, Config{CPUPeriod: cpuPeriod}, s, limited...)
}

// withCPULimitsAnd is withCPULimits with the CPUPeriod and the ForwardTimeout of cfg.
func withCPULimitsAnd(t testing.TB, cfg Config, s Spec, limited ...role) (home, backup, third user) {
	o, b, c := quiet(t, 3, 0, s).roles("k")
	w := newWorld(t, scale.FirstSeed(), 3, s, 1)
	w.cfg.ForwardTimeout = cfg.ForwardTimeout
	nodes := []*simNode{w.nodes[o.id], w.nodes[b.id], w.nodes[c.id]}
	for _, r := range limited {
		nodes[r].cpuPeriod = cfg.CPUPeriod
	}
	w.start(3).sleep(3 * sec) // until then, a take allows for the copying of backups
	w.giveAllowances()
	return nodes[theOwner].user("k"), nodes[theBackup].user("k"), nodes[theThird].user("k")
}

// instancesWithCPULimits is like mixed, with three servers and two instances that announce a CPU limit.
func instancesWithCPULimits(t testing.TB, s Spec) (a, b user) {
	w := newWorld(t, scale.FirstSeed(), 5, s, 1)
	w.steady = true // so that a tick is exactly a period
	w.nodes[3].cpuPeriod, w.nodes[4].cpuPeriod = cpuPeriod, cpuPeriod
	w.startMixed(3, 2)
	return w.nodes[3].user("k"), w.nodes[4].user("k")
}

// offer begins takes at even intervals, each as soon as its node runs, and returns the decisions of all.
func (w *world) offer(takes int, every time.Duration, users ...user) (all []Decision) {
	for i := range takes {
		u := users[i%len(users)]
		u.after(time.Duration(i)*every, func() { u.take(u.key, 1, func(d Decision) { all = append(all, d) }) })
	}
	w.until(time.Duration(takes)*every+2*sec, "all decisions", func() bool { return len(all) == takes })
	return all
}

func countFallbacks(all []Decision) int {
	return len(slices.DeleteFunc(slices.Clone(all), func(d Decision) bool { return d.Source <= model.SourceOwner }))
}

// takeWithin takes with a deadline, and returns the decision and how long it has waited. Call it in a
// bubble, whose clock stands still.
func (u user) takeWithin(deadline time.Duration, cost int64) (Decision, time.Duration) {
	began := u.w.now
	d := Take(DecideBy(u.ctx(), time.Now().Add(deadline)), u.l, u.key, cost)
	return d, u.w.now - began
}

func TestAThrottledOwnerIsWaitedFor(t *testing.T) {
	for _, fallback := range []Fallback{FallbackLocal, FallbackAllow, FallbackDeny, FallbackWait} {
		home, backup, third := withCPULimits(t, inMode(slow(90), Strict, fallback), theOwner)
		home.throttle(95*ms, 0)
		expect.Equal(t, fmt.Sprint("fallbacks under ", fallback), countFallbacks(home.w.offer(300, 3*ms, backup, third)), 0)
		home.w.verifyUsed("k", 90, 90)
	}
}

func TestOnlyANodeWithACPULimitIsWaitedFor(t *testing.T) {
	home, _, third := withCPULimits(t, inMode(slow(90), Strict, FallbackShare), theBackup)
	home.w.mute(home.simNode)
	third.spendWithin("k", forwardTimeout+roundTrip)

	home, holder, third := withCPULimits(t, perMinute(100), theThird)
	home.w.mute(holder.simNode)
	_, took := third.timedTake("k", 100)
	expect.InRange(t, "the wait for a recall", took, 0, forwardTimeout)
}

// The answer waits for the owner, then for the backup, and then for the owner again.
func TestAThrottledBackupIsWaitedFor(t *testing.T) {
	for phase := time.Duration(0); phase < cpuPeriod; phase += 20 * ms {
		home, backup, third := withCPULimits(t, inMode(slow(900), Strict, FallbackWait), theOwner, theBackup)
		home.throttle(95*ms, 0)
		backup.throttle(95*ms, phase)
		expect.Equal(t, fmt.Sprint("fallbacks at phase ", phase), countFallbacks(home.w.offer(200, 7*ms, third)), 0)
	}
	_, backup, third := withCPULimitsAnd(t, Config{CPUPeriod: 200 * ms}, inMode(slow(9), Strict, FallbackWait), theBackup)
	backup.throttle(180*ms, 0)
	third.passes(1)
}

func TestAThrottledActingOwnerIsWaitedFor(t *testing.T) {
	home, backup, third := withCPULimits(t, inMode(slow(90), Strict, FallbackShare), theBackup)
	home.w.mute(home.simNode)
	backup.throttle(90*ms, 45*ms)
	expect.Equal(t, "passed", third.burst("k", 60), 60) // more than a share
}

func TestARecallWaitsForAThrottledHolder(t *testing.T) {
	for _, asker := range []role{theOwner, theBackup} {
		home, backup, holder := withCPULimits(t, perMinute(100), theThird)
		home.w.holdSyncs()
		spent := holder.spendAllowance()
		holder.throttle(90*ms, 0)
		all := home.w.offer(200, ms/4, []user{home, backup}[asker])
		expect.Equal(t, "fallbacks", countFallbacks(all), 0)
		expect.Equal(t, "passed", spent+int(home.w.used["k"]), 100)
	}
	t.Run("an instance does not know the limit of another", func(t *testing.T) {
		w := newWorld(t, scale.FirstSeed(), 5, perMinute(100), 1)
		w.nodes[3].cpuPeriod = cpuPeriod
		holder, asker := w.startMixed(3, 2).nodes[3].user("k"), w.nodes[4].user("k")
		w.holdSyncs()
		spent := holder.spendAllowance()
		holder.throttle(90*ms, 0)
		expect.Equal(t, "fallbacks", countFallbacks(w.offer(200, ms/4, asker)), 0)
		expect.Equal(t, "passed", spent+int(w.used["k"]), 100)
	})
}

// The answer to the recall waits in the owner's socket, and the owner may handle the take first.
func TestARecallOutlastsAThrottledOwner(t *testing.T) {
	home, _, holder := withCPULimits(t, perMinute(100), theOwner)
	for _, u := range home.neighbours(10) {
		home.w.restoreLinks()
		home.w.giveAllowances().holdSyncs()
		spent := holder.on(u.key).spendAllowance()
		home.throttle(90*ms, ms/10)
		u.denied(int64(100 - spent + 1))
		home.throttle(0, 0)
	}
}

func TestAGrantIsRecalledFromAThrottledHolder(t *testing.T) {
	_, asker, holder := withCPULimits(t, granting(), theThird)
	taken := holder.obtainGrant()
	holder.throttle(90*ms, 0)
	asker.passes(900 - taken)
}

// A holder that runs again returns its grant, and asks for the next one at its tick. That may be before the take that
// has caused the recall is retried.
func TestRecalledTokensWaitForAThrottledTake(t *testing.T) {
	for _, freeze := range []time.Duration{50 * ms, 85 * ms} {
		for phases := range time.Duration(25) {
			home, asker, holder := withCPULimits(t, granting(), theOwner, theBackup, theThird)
			left := 900 - holder.obtainGrant()
			holder.throttle(freeze, 0)
			asker.throttle(freeze, ms/10+phases%5*20*ms)
			home.throttle(freeze, phases/5*20*ms)
			var d Decision
			asker.take("k", left, func(result Decision) { d = result })
			home.w.sleep(sec)
			what := fmt.Sprintf("run %d with stops of %v", int(phases), freeze)
			expect.Equal(t, what, d, Decision{OK: true, Source: model.SourceOwner}, onlyOutcome)
		}
	}
}

// A refund that may fill a key up recalls its grants, but no take waits for those tokens.
func TestCPULimitsDoNotLengthenThePauseAfterARefund(t *testing.T) {
	_, a, b := withCPULimits(t, ruledBy("10000/s,burst=200"), theOwner, theBackup, theThird)
	const takes = 2000
	local := 0
	for i := range takes {
		u := []user{a, b}[i%2]
		u.after(time.Duration(i)*ms, func() {
			u.take("k", 1, func(d Decision) {
				if d.OK && d.Source == model.SourceLocal {
					local++
				}
			})
		})
	}
	for range 4 {
		a.w.sleep(sec / 2)
		a.refund(20)
	}
	expect.InRange(t, "local takes", local, takes*9/10, takes)
}

// Each step of a recall may take a period.
func TestThrottlingAtAllNodesCostsNoToken(t *testing.T) {
	scale.SkipIfQuick(t)
	const freeze = 85 * ms
	for phases := range time.Duration(25) {
		home, a, b := withCPULimits(t, perMinute(100), theOwner, theBackup, theThird)
		home.throttle(freeze, 0)
		a.throttle(freeze, phases%5*20*ms)
		b.throttle(freeze, phases/5*20*ms)
		w, keys := home.w, home.neighbours(5)
		for i, u := range keys { // each key is recalled while the one before still is
			for range 300 {
				n := []user{home, a, b}[w.rng.IntN(3)]
				n.after(time.Duration(i)*tick+w.uniform(sec/4), func() { n.take(u.key, 1, func(Decision) {}) })
			}
		}
		w.sleep(3 * sec)
		expect.Equal(t, fmt.Sprint("fallbacks in run ", int(phases)), w.sources[model.SourceFallback], 0)
		for _, u := range keys {
			expect.Equal(t, fmt.Sprint("passed in run ", int(phases)), home.w.used[u.key], 100)
		}
	}
}

// Every heartbeat meets the same part of the period, so the round trip seems to be long.
func TestAThrottledInstanceKeepsItsEscrow(t *testing.T) {
	for phase := time.Duration(0); phase < cpuPeriod; phase += 25 * ms {
		u, _ := instancesWithCPULimits(t, perMinute(100))
		u.keepSyncing()
		u.throttle(90*ms, phase)
		for range 50 {
			u.w.sleep(tick)
			u.w.owner("k").e.Members().CheckOnce(u.name)
			u.check(u.hasAllowance(), "got no allowance at phase %v", phase)
		}
	}
}

func TestATakeEndsInTimeDespiteCPULimits(t *testing.T) {
	home, holder, third := withCPULimits(t, perMinute(100), theOwner, theBackup, theThird)
	home.w.mute(holder.simNode)
	d, took := third.timedTake("k", 100)
	expect.Equal(t, "after a recall in vain", d, Decision{OK: true, Source: model.SourceOwner}, onlyOutcome)
	expect.InRange(t, "the wait for the recall", took, cpuPeriod, 150*ms+forwardTimeout)

	home, _, third = withCPULimits(t, inMode(slow(90), Strict, FallbackShare), theOwner, theBackup, theThird)
	home.w.mute(third.simNode)
	third.spendWithin("k", longestTake)
}

// Envoy has a deadline. If the recall outlasted it, the fallback would decide, although all servers are healthy.
func TestARecallFromACrashedHolderEndsWithinTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, deadline := range []time.Duration{100 * ms, 200 * ms} {
			crashed, asker := instancesWithCPULimits(t, perMinute(100))
			crashed.kill()
			d, took := asker.takeWithin(deadline, 100)
			expect.Equal(t, "decision", d, Decision{OK: true, Source: model.SourceOwner}, onlyOutcome)
			expect.InRange(t, "the wait", took, 0, deadline/2)
		}
	})
}

// The deadline is shorter than any recall, so the acting owner admits some takes. The owner must count them soon,
// because it decides such takes from other nodes without waiting for the holder.
func TestAReplayDoesNotWaitForACrashedHolderWithACPULimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		crashed, u := instancesWithCPULimits(t, perMinute(100))
		crashed.kill()
		var d Decision
		if p := Begin(DecideBy(context.Background(), time.Now().Add(shortDeadline)), u.l, &d, "k", 80, AnyOrder); p != nil {
			p.(*Forwarded).Then(func(r *Request) { d = r.Result })
		}
		u.settle()
		u.w.sleep(60 * ms)
		expect.Equal(t, "decision", d, Decision{OK: true, Source: model.SourceFallback}, onlyOutcome)
		expect.Equal(t, "backlogs", u.e.Failover().Backlogs(), 0)
	})
}

// A call that is still waiting at its deadline would fail, where the fallback allows it.
func TestCPULimitsLeaveTheFallbackItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const deadline = 160 * ms
		cutOff := func(fallback Fallback) user {
			_, _, u := withCPULimits(t, inMode(slow(90), Strict, fallback), theOwner, theBackup, theThird)
			u.w.mute(u.simNode)
			return u
		}
		for _, fallback := range []Fallback{FallbackShare, FallbackAllow} {
			d, took := cutOff(fallback).takeWithin(deadline, 1)
			if !d.OK || took > deadline-20*ms {
				t.Errorf("fallback %v: got %v after %v, want it allowed well within %v", fallback, d, took, deadline)
			}
		}
		u := cutOff(FallbackShare)
		began := u.w.now
		ctx, cancel := context.WithTimeout(context.Background(), deadline)
		defer cancel()
		usage.Charge(worldContext{ctx, u.simNode}, u.l, "k", 1)
		expect.InRange(t, "the wait of a charge", u.w.now-began, 0, deadline-20*ms)
	})
}

func TestAChosenTimeoutIsTheWait(t *testing.T) {
	for _, timeout := range []time.Duration{20 * ms, forwardTimeout, 100 * ms} {
		cfg := Config{CPUPeriod: cpuPeriod, ForwardTimeout: timeout}
		home, holder, third := withCPULimitsAnd(t, cfg, perMinute(100), theOwner, theBackup, theThird)
		home.w.mute(holder.simNode)
		_, took := third.timedTake("k", 100)
		expect.InRange(t, "the wait for a recall", took, timeout/2, timeout)

		home, _, third = withCPULimitsAnd(t, cfg, inMode(slow(90), Strict, FallbackShare), theOwner, theThird)
		home.w.mute(home.simNode)
		_, took = third.timedTake("k", 1)
		expect.InRange(t, "the wait for the owner", took, timeout, timeout+roundTrip)
		home.w.mute(third.simNode)
		_, took = third.timedTake("k", 1)
		expect.InRange(t, "the wait for the owner and the acting owner", took, timeout, 2*timeout+roundTrip)
	}
}

// The servers would wait longer for the crashed instance, but the application has chosen its timeout.
func TestAChosenTimeoutAlsoBoundsARecall(t *testing.T) {
	w := newWorld(t, scale.FirstSeed(), 5, perMinute(100), 1)
	crashed, asker := w.nodes[3], w.nodes[4]
	crashed.cpuPeriod = cpuPeriod
	w.startMixed(3, 1)
	w.cfg.ForwardTimeout = forwardTimeout
	w.revive(asker)
	w.awaitMembers(5)
	w.sleep(sec)
	w.giveAllowances()
	crashed.kill()
	d, took := asker.timedTake("k", 100)
	expect.Equal(t, "decision", d, Decision{OK: true, Source: model.SourceOwner}, onlyOutcome)
	expect.InRange(t, "the wait", took, forwardTimeout/2, forwardTimeout)
}

// Each answer takes longer than a period, but not so long that it would miss the longer timeout.
func TestAnOverloadedOwnerWithACPULimitIsLate(t *testing.T) {
	home, _, u := withCPULimits(t, inMode(slow(9000), Strict, FallbackShare), theOwner)
	w := home.w
	home.forwardDelay = 120 * ms
	w.offer(50, 10*ms, u)
	w.slowest = 0
	w.offer(200, 10*ms, u)
	expect.InRange(t, "takes that skipped the owner", u.e.Stats().Forward.Late, 80, 250)
	expect.InRange(t, "the slowest take", w.slowest, 0, forwardTimeout+2*roundTrip)

	home.forwardDelay = 0
	w.offer(50, 10*ms, u)
	home.throttle(90*ms, 0)
	expect.Equal(t, "fallbacks once it is only throttled", countFallbacks(w.offer(100, 10*ms, u)), 0)
}
