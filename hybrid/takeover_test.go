package hybrid

import (
	"fmt"
	"testing"
	"time"
)

// TestUnusedKeysAreFullAfterFaults: three faults of one kind, then peace. Every key that nobody asked for is full.
func TestUnusedKeysAreFullAfterFaults(t *testing.T) {
	for _, fault := range "pasrRw" {
		for i, s := range dayLimits() {
			seed := *firstSeed + uint64(i)
			w := newWorld(t, seed, 3, 0, s, 20)
			w.start(3)
			for range 3 {
				w.sleep(sec)
				w.strike(fault, 3)
				w.sleep(13 * sec)
			}
			for i, k := range w.keys {
				if d := w.nodes[i%3].ask(k, s.Burst); !d.OK {
					t.Errorf("seed %d, fault %c, %s: %+v", seed, fault, s.Name, d)
					break
				}
			}
		}
	}
}

// TestPausesKeepEveryBalance: each node is paused again before its heir could have told it anything.
func TestPausesKeepEveryBalance(t *testing.T) {
	for _, fallback := range []Fallback{FallbackShare, FallbackWait} {
		s := slow(90)
		s.Fallback = fallback
		w, _ := tapped(t, 3, 0, s, 12)
		used := w.use()
		for i := range 12 {
			n := w.nodes[i/4]
			n.paused = true
			w.sleep(sec / 2)
			n.paused = false
			w.sleep(tick)
		}
		w.sleep(sec)
		w.left(used, fmt.Sprint("after pauses with fallback ", fallback))
	}
}

// TestLateHandOffIsMerged: the new owner has given up waiting and has served the key. Then both uses count.
func TestLateHandOffIsMerged(t *testing.T) {
	for _, s := range dayLimits()[:8] {
		w, taps := tapped(t, 3, 1, s, 12)
		for _, k := range w.keys {
			w.nodes[0].ask(k, 5)
		}
		hold := func(on bool) {
			for _, tap := range taps {
				tap.hold = on
			}
		}
		hold(true)
		w.revive(w.nodes[3])
		w.sleep(2300 * ms)
		for _, k := range w.keys {
			w.nodes[1].ask(k, 7)
		}
		hold(false)
		w.sleep(2 * sec)
		for _, k := range w.keys {
			if pool, out := w.balance(k); int64(pool+out) != s.Burst-12 {
				t.Errorf("%s: 12 of %d were used, %s has %.2f", s.Name, s.Burst, w.owner(k).name, pool+out)
			}
		}
	}
}

// TestHeirRestoresANewcomer: a member dies, and a new one takes some of its keys before anybody has declared it dead.
func TestHeirRestoresANewcomer(t *testing.T) {
	for dead := range 3 {
		w, _ := tapped(t, 3, 1, slow(90), 12)
		used := w.use()
		w.nodes[dead].kill()
		w.revive(w.nodes[3])
		w.sleep(w.grace + 10*sec)
		w.left(used, fmt.Sprint("after the death of node ", dead))
	}
}

// TestStateFilesHelpWhenOwnerAndHeirCrash: nobody else knows their keys, which would start full.
func TestStateFilesHelpWhenOwnerAndHeirCrash(t *testing.T) {
	for lives := range 3 {
		w, _ := tapped(t, 3, 0, slow(90), 12)
		used := w.use()
		files := map[string][]byte{}
		for i, n := range w.nodes {
			if i != lives {
				files[n.name] = n.e.Snapshot(n.clock(), time.Unix(0, 0))
				n.kill()
			}
		}
		w.hook = func(e *Engine) {
			if err := e.Restore(e.now(), time.Unix(0, 0), files[e.cfg.Node]); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range w.nodes {
			w.revive(n)
		}
		w.sleep(5 * sec)
		w.left(used, fmt.Sprint("after the crash of all but node ", lives))
	}
}

// TestNewLimitsAndPlansStartFull, also with fallback wait, and also at owners that got their keys by a hand-off.
func TestNewLimitsAndPlansStartFull(t *testing.T) {
	for _, fallback := range []Fallback{FallbackShare, FallbackWait} {
		w, _ := tapped(t, 3, 1, slow(1), 12)
		w.revive(w.nodes[3])
		w.sleep(5 * sec)
		n, s := w.nodes[0], slow(90)
		s.Name, s.Fallback = "new", fallback
		check := func(what, plan string, burst int64) {
			w.define(s)
			l, _ := n.e.Lookup(s.Name)
			n.limit, _ = l.Plan(plan)
			for _, k := range w.keys {
				if !n.ask(what+k, burst).OK || n.ask(what+k, 1).OK {
					t.Fatalf("fallback %v: a new key of a %s has not exactly %d", fallback, what, burst)
				}
			}
		}
		check("new limit", "", 90)
		s.Burst = 200
		check("raised limit", "", 200)
		s.Plans = map[string]Amounts{"pro": {Rate: s.Rate, Burst: 300}}
		check("new plan", "pro", 300)
	}
}

// TestGrantOnItsWayIsNotLost: the owner leaves, or the asker is paused, while an answer travels.
func TestGrantOnItsWayIsNotLost(t *testing.T) {
	for _, what := range []string{"leave", "pause"} {
		w := quiet(t, 3, 0, slow(90))
		w.word = ms
		o, n := w.owner("k"), w.others("k")[0]
		w.cut[[2]int{o.id, n.id}] = true
		_, p := n.limit.Begin("k", 60)
		n.settle()
		w.sleep(roundTrip)
		w.heal()
		if what == "leave" {
			w.leave(o, nil)
		} else {
			n.paused = true
			w.sleep(sec / 2)
			n.paused = false
		}
		if d := w.await(p); !d.OK || d.Remaining != 30 {
			t.Errorf("%s: %+v", what, d)
		}
	}
}

// TestStateFileOfAnHeirIsNotChargedAgain: an heir serves a key and hands it back. Then it restarts with an old file.
func TestStateFileOfAnHeirIsNotChargedAgain(t *testing.T) {
	w, _ := tapped(t, 3, 0, slow(90), 1)
	k := w.keys[0]
	owner, n := w.owner(k), w.others(k)[0]
	owner.paused = true
	w.detect()
	w.sleep(8 * sec)
	heir := w.named(n.e.ownerOf(n.e.partOf(n.e.hash(n.limit, k))).name)
	heir.ask(k, 30)
	file := heir.e.Snapshot(heir.clock(), time.Unix(0, w.now))
	owner.paused = false
	w.meet(owner.id)
	w.sleep(2 * sec)
	heir.kill()
	w.hook = func(e *Engine) {
		if err := e.Restore(e.now(), time.Unix(0, w.now), file); err != nil {
			t.Fatal(err)
		}
	}
	w.revive(heir)
	w.sleep(5 * sec)
	w.left(map[string]float64{k: 30}, "after the heir's restart")
}

// TestUseAtTheHeirCountsAtTheOwner, and so does a refund, when the owner comes back from a long pause.
func TestUseAtTheHeirCountsAtTheOwner(t *testing.T) {
	for _, s := range dayLimits()[:8] {
		for _, refund := range []int64{0, 9} {
			w := quiet(t, 3, 0, s)
			o, n := w.owner("k"), w.others("k")[0]
			n.ask("k", 6)
			w.sleep(sec)
			o.paused = true
			w.detect()
			w.sleep(8 * sec)
			n.ask("k", 5)
			n.refund("k", refund)
			o.paused = false
			w.meet(o.id)
			w.sleep(3 * sec)
			if pool, out := w.balance("k"); int64(pool+out) != s.Burst-11+refund {
				t.Errorf("%s: 11 of %d were used and %d refunded, %.2f are left", s.Name, s.Burst, refund, pool+out)
			}
		}
	}
}

// TestPauseOverTheEndOfAWindow: users of the old window get the new one, less the credit that was out.
func TestPauseOverTheEndOfAWindow(t *testing.T) {
	for _, pause := range []int64{600 * ms, 3500 * ms} {
		w := quiet(t, 3, 0, windowed(90, time.Minute, Hybrid))
		o, n := w.owner("k"), w.others("k")[0]
		w.run(60*sec - pause + 10*ms)
		n.ask("k", 1)
		o.paused = true
		w.sleep(pause)
		o.paused = false
		w.sleep(2 * sec)
		if got := n.takes("k", 100); got < 88 || got > 90 {
			t.Errorf("after a pause of %v, %d of 90 passed", time.Duration(pause), got)
		}
	}
}

// TestUsedUpKeysStayUsedUp where the next owner has no standby records of them.
func TestUsedUpKeysStayUsedUp(t *testing.T) {
	for _, fault := range []string{"a newcomer dies at once", "a node is cut off"} {
		w, _ := tapped(t, 3, 1, slow(90), 24)
		w.word = 10 * ms
		n := w.nodes[0]
		for _, k := range w.keys {
			n.ask(k, 90)
		}
		w.sleep(sec)
		if fault == "a node is cut off" {
			w.isolate(n)
			w.detect()
		} else {
			w.revive(w.nodes[3])
			w.sleep(30 * ms)
			w.nodes[3].kill()
			n = w.nodes[1]
		}
		w.sleep(10 * sec)
		for _, k := range w.keys {
			if n.ask(k, 1).OK {
				t.Fatalf("%s: %s has tokens again", fault, k)
			}
		}
	}
}

// TestLimitDefinedAgainAfterACrashIsNotNew: with fallback wait it must not start full.
func TestLimitDefinedAgainAfterACrashIsNotNew(t *testing.T) {
	w, s := quiet(t, 3, 0, slow(1)), slow(90)
	s.Name, s.Fallback = "new", FallbackWait
	for _, n := range w.nodes {
		n.limit, _ = n.e.Define(s)
	}
	o := w.owner("k")
	before := o.ask("k", 90).OK
	w.sleep(2 * tick) // until the heir has its copy
	o.kill()
	w.revive(o)
	w.sleep(4 * sec)
	o.limit, _ = o.e.Define(s)
	if after := o.ask("k", 1).OK; !before || after {
		t.Errorf("passed before the crash: %v, after it: %v", before, after)
	}
}

// TestDailyQuotasUnderOverlappingFaults: with fallback wait no key gets more than its quota, but for what lost
// owners had not copied. That is about three requests: those of a lease and two ticks.
func TestDailyQuotasUnderOverlappingFaults(t *testing.T) {
	for _, s := range dayLimits()[4:8] {
		for i := range 4 * uint64(*schedules) {
			s.Fallback = FallbackWait
			w := newWorld(t, *firstSeed+i, 4, 1, s, 8)
			w.grace, w.loss = 600*sec, 0.02
			w.start(4)
			w.load(30, 4, func() bool { return true })
			for range 5 {
				w.sleep(w.uniform(8 * sec))
				w.strike(rune("pasrjkwl"[w.rng.IntN(8)]), 4)
			}
			w.sleep(30 * sec)
			if how := w.broken(0, 3); how != "" {
				t.Errorf("seed %d, %s: %s", *firstSeed+i, s.Name, how)
			}
		}
	}
}

// TestRemovalsDuringMergesChargeNothingTwice: nodes are cut off just when others come back.
func TestRemovalsDuringMergesChargeNothingTwice(t *testing.T) {
	for i := range uint64(10 * *schedules) {
		seed, s := *firstSeed+i, slow(2000)
		s.Rate.Count = 10
		w := newWorld(t, seed, 5, 0, s, 10)
		w.steady, w.grace = true, sec
		w.start(5)
		on := true
		w.load(200, 5, func() bool { return on })
		for range 6 {
			x := w.nodes[w.rng.IntN(5)]
			w.isolate(x)
			w.sleep(w.uniform(sec))
			w.isolate(w.nodes[w.rng.IntN(5)])
			w.sleep(sec + w.uniform(4*sec)) // often beyond grace
			clear(w.cut)
			for end, old := w.now+sec, x.e.status.Table; x.e.status.Table == old && w.now < end; {
				w.step()
			}
			w.sleep(w.uniform(8 * ms))
		}
		on = false
		w.sleep(5 * sec)
		for _, k := range w.keys {
			if pool, _ := w.balance(k); pool < float64(s.Burst)-float64(w.byKey[k])-1e-6 {
				t.Errorf("seed %d: %s has used %d, and was charged %.0f", seed, k, w.byKey[k], float64(s.Burst)-pool)
				break
			}
		}
	}
}

// TestTwoFormerOwnersComeBack: the third owner has what the second one spent from the backup. It must not count twice.
func TestTwoFormerOwnersComeBack(t *testing.T) {
	w := newWorld(t, 1, 5, 0, slow(100), 1)
	w.start(5)
	key, away := w.keys[0], []*simNode{}
	for range 2 {
		for _, n := range w.nodes {
			if p := n.e.parts[n.e.partOf(n.e.hash(n.limit, key))]; n.e.decides(p, n.limit, n.clock()) {
				n.ask(key, 10)
				away = append(away, n)
			}
		}
		w.sleep(sec)
		w.isolate(away[len(away)-1])
		w.sleep(2 * sec)
	}
	clear(w.cut)
	w.isolate(away[1])
	w.sleep(2 * sec)
	clear(w.cut)
	w.sleep(2 * sec)
	if pool, _ := w.balance(key); !near(pool, 80) {
		t.Errorf("%.2f of 100 are left after 20 were used", pool)
	}
}
