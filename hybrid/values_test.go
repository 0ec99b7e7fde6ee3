package hybrid

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/value"
	"github.com/jatah-io/jatah/internal/keyspace"
)

// counterProgram knows "get KEY", "del KEY", "add KEY BOUND WINDOW" and "fill KEY BYTES".
// The answer to an add is the new value, or "no".
func counterProgram(tx keyspace.Tx, request, reply []byte) []byte {
	words := append(strings.Fields(string(request)), "0", "0")
	key, bound, window := words[1], integer(words[2]), integer(words[3])
	switch words[0] {
	case "get":
		v, _ := tx.Get(key)
		return append(reply, v.Data...)
	case "del":
		return fmt.Append(reply, tx.Delete(key))
	case "fill":
		return fmt.Append(reply, tx.Set(key, keyspace.Value{Data: make([]byte, bound)}))
	}
	n, added, ok := tx.AddBesideCredit(keyspace.Increment{Key: key, N: 1, Bound: bound})
	if !ok {
		v, found := tx.Get(key)
		if !found {
			v.Expires = (tx.Now() + window) / ms
		}
		n = integer(string(v.Data)) + 1
		added = n <= bound && tx.Set(key, keyspace.Value{Data: fmt.Append(nil, n), Expires: v.Expires})
	}
	return append(reply, addAnswer(n, added)...)
}

func addAnswer(n int64, added bool) string {
	if !added {
		return "no"
	}
	return strconv.FormatInt(n, 10)
}

func integer(s string) int64 {
	n, _ := strconv.ParseInt(s, 10, 64)
	return n
}

// valueWorld has three nodes that run counterProgram, and a spare one.
func valueWorld(t *testing.T, seed uint64) *world {
	w := newWorld(t, seed, 4, slow(1), 1)
	w.onBoot = func(e *Engine) { e.Values().Serve(counterProgram) }
	return w.start(3)
}

// around returns the owner of a value, and the two other nodes.
func (w *world) around(key string) (home, a, b *simNode) {
	home = w.named(w.nodes[0].ownerOf(value.Table, key))
	return home, w.nodes[(home.id+1)%3], w.nodes[(home.id+2)%3]
}

// send starts a request of counterProgram as the Redis port would. then is not called if the node dies.
func (n *simNode) send(request string, then func(answer string, err error)) {
	words := strings.Fields(request)
	c := &Call{Slot: keyspace.Slot(words[1]), Request: []byte(request)}
	if words[0] == "add" {
		c.Busy = keyspace.Increment{
			Key: words[1], N: 1, Bound: integer(words[2]), Window: time.Duration(integer(words[3])),
		}
		if value, added, ok := n.e.Values().OnCredit(c.Busy); ok {
			then(addAnswer(value, added), nil)
			return
		}
	}
	if !n.e.Values().Start(c) {
		n.w.waited++
	}
	n.settle()
	var look func()
	look = func() {
		if c.waiting && len(c.done) == 0 {
			n.after(ms, look)
		} else {
			then(string(c.Reply), c.Err)
		}
	}
	look()
}

// do sends a request and runs the world until the answer, or the text of its error, is there.
func (n *simNode) do(words ...any) (answer string) {
	done := false
	n.send(fmt.Sprintln(words...), func(s string, err error) {
		if answer, done = s, true; err != nil {
			answer = err.Error()
		}
	})
	n.w.until(2*sec, "an answer", func() bool { return done })
	return answer
}

func (n *simNode) answers(want any, words ...any) {
	if got := n.do(words...); got != fmt.Sprint(want) {
		n.w.t.Helper()
		n.w.t.Fatalf("%s answers %v with %q, want %v", n.name, words, got, want)
	}
}

func TestOneNodeCountsExactlyOnCredit(t *testing.T) {
	w := valueWorld(t, *firstSeed)
	home, a, b := w.around("k")
	for i := 1; i <= 20_000; i++ {
		if i <= 10_000 {
			a.answers(i, "add k 10000", 10*sec)
		} else {
			a.answers("no", "add k 10000", 10*sec)
		}
		if i == 5000 {
			b.answers(i, "get k")
		}
	}
	if w.waited > 300 {
		t.Errorf("%d of 20000 increments waited for the owner", w.waited)
	}
	b.answers(10_001, "add k 10001", 10*sec)
	home.answers(true, "del k")
	a.answers(1, "add k 10000", 10*sec)
}

func TestAllNodesTogetherAddExactlyTheBound(t *testing.T) {
	w := valueWorld(t, *firstSeed)
	w.loss = 0.02
	for range 3 {
		began := w.now
		for i := range 3300 {
			if answer := w.nodes[w.rng.IntN(3)].do("add k 3000", 5*sec); (integer(answer) > 0) != (i < 3000) {
				t.Fatalf("increment %d got %q", i+1, answer)
			}
		}
		w.run(began + 5*sec + 50*ms)
	}
	if w.waited > 1500 {
		t.Errorf("%d of 9900 increments waited for the owner", w.waited)
	}
}

func TestCreditOfACounterEndsWithItsWindow(t *testing.T) {
	w := valueWorld(t, *firstSeed)
	_, a, _ := w.around("k")
	for i := 1; i < 50; i++ {
		a.answers(i, "add k 100000", 200*ms)
	}
	w.run(210 * ms)
	a.answers(1, "add k 100000", 200*ms)
}

// Six counters get 100 increments a second each, far below their bound. Half are large enough to give credit.
func TestCountersOutliveAFault(t *testing.T) {
	for _, row := range []struct {
		fault      rune
		lost, over int64 // increments of one counter: forgotten, and credit that a dead node took along
		errors     int   // of all counters
	}{
		{faultRolling, 0, 0, 0}, {faultJoin, 0, 0, 0}, {faultLeave, 0, 0, 0}, {faultRumour, 0, 0, 0},
		{faultCrash, 12, 100, 0}, {faultRestart, 12, 100, 0}, {faultHost, 12, 100, 200}, {faultPause, 12, 100, 200},
	} {
		for seed := *firstSeed; seed < *firstSeed+2; seed++ {
			t.Run(fmt.Sprintf("%c/%d", row.fault, seed), func(t *testing.T) {
				w := valueWorld(t, seed)
				var sent, added [6]int64
				failed := 0
				w.every(10*ms, func() {
					for i := range sent {
						if n := w.nodes[w.rng.IntN(3)]; n.serves() && w.now < 14*sec {
							sent[i]++
							n.send(fmt.Sprintln("add", i, 2000+i%2*1e6, 1000*sec), func(answer string, err error) {
								if answer == "no" {
									t.Errorf("counter %d refuses below its bound", i)
								} else if err != nil {
									failed++
								} else {
									added[i]++
								}
							})
						}
					}
				})
				w.sleep(3*sec + w.uniform(sec))
				w.strike(row.fault, 3)
				w.run(20 * sec)
				for i := range sent {
					least, most := added[i]-row.lost, sent[i]+int64(i%2)*row.over
					if got := integer(w.alive()[0].do("get", i)); got < least || got > most {
						t.Errorf("counter %d is %d, want %d to %d", i, got, least, most)
					}
				}
				if failed > row.errors {
					t.Errorf("%d calls failed, want at most %d", failed, row.errors)
				}
			})
		}
	}
}

func TestAFormerOwnerBringsNoOldValueBack(t *testing.T) {
	w := valueWorld(t, *firstSeed)
	home, a, _ := w.around("k")
	for i := 1; i <= 5; i++ {
		a.answers(i, "add {k}deleted 100", 1000*sec)
		a.answers(i, "add {k}raised 100", 1000*sec)
	}
	w.sleep(2 * tick)
	w.isolate(home)
	w.sleep(3 * sec)
	home.answers(ErrUndecided, "get {k}raised")
	a.answers(true, "del {k}deleted")
	a.answers(6, "add {k}raised 100", 1000*sec)
	w.sleep(10 * sec)
	w.recover()
	w.sleep(3 * sec)
	home.answers("", "get {k}deleted")
	home.answers(6, "get {k}raised")
}

func TestValuesKeepToTheMemoryAndGoIntoTheStateFile(t *testing.T) {
	u := loneUser(t, slow(1), Config{MaxMemory: 1 << 20, spawn: func(f func()) { f() }})
	u.answers(ErrNoProgram, "get k")
	u.e.Values().Serve(counterProgram)
	u.answers(1, "add k 1000", 1000*sec)
	for size := 50_000; size > 0; size /= 10 {
		for i := 0; u.do("fill", fmt.Sprint(size, "-", i), size) == "true"; i++ {
			u.check(u.e.Memory().Used < 5<<18, "values take %d bytes", u.e.Memory().Used)
		}
	}
	for i := 2; i <= 100; i++ {
		u.answers(i, "add k 1000", 1000*sec)
	}
	for after, want := range map[time.Duration][2]int{
		time.Minute: {3, 50_000}, time.Hour: {0, 50_000}, keyspace.MaxIdle + time.Second: {0, 0},
	} {
		next, now := loneUser(t, slow(1), Config{}), time.Now()
		next.e.Values().Serve(counterProgram)
		err := next.e.Restore(now.Add(after), u.e.Snapshot(now))
		got := [2]int{len(next.do("get k")), len(next.do("get 50000-0"))}
		u.check(err == nil && got == want, "after %v: lengths %v, want %v; %v", after, got, want, err)
	}
}

func TestThrottlesShareAKeyThatDeleteResets(t *testing.T) {
	w := valueWorld(t, *firstSeed)
	home, a, b := w.around("k")
	throttled := func(n *simNode, burst int64) user {
		l, err := n.e.Values().Throttle(burst, 1, time.Hour, false)
		if err != nil {
			t.Fatal(err)
		}
		return user{n, l, "k"}
	}
	throttled(a, 5).passes(5)
	throttled(b, 7).passes(2)
	throttled(b, 7).refused(1)
	if keys := home.e.Stats().Owned; keys != 1 {
		t.Errorf("the owner of the slot has %d keys", keys)
	}
	b.answers(true, "del k")
	b.e.Values().Deleted("k")
	b.answers(false, "del k")
	throttled(b, 7).passes(7)
	if _, err := a.e.Values().Throttle(0, 1, time.Hour, false); !errors.Is(err, ErrSpec) {
		t.Errorf("a throttle without a burst: %v", err)
	}
}

func TestABusyThrottleGetsCreditAndReportsIt(t *testing.T) {
	w := valueWorld(t, *firstSeed)
	_, a, b := w.around("k")
	la, _ := a.e.Values().Throttle(100_000, 100, time.Second, false)
	lb, _ := b.e.Values().Throttle(100_000, 100, time.Second, true)
	u := user{a, la, "k"}
	for range 1000 {
		u.passes(1)
	}
	w.run(2 * sec)
	left := user{b, lb, "k"}.passes(99_150).Remaining
	u.check(u.asked() < 50 && left <= 52, "%d asks, %d tokens left", u.asked(), left)
}
