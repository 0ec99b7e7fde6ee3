package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/lib/replicated"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func write(t *testing.T, r *replicated.Register, w replicated.Write) {
	t.Helper()
	change, err := r.Prepare(w)
	if err != nil {
		t.Fatal(err)
	}
	r.Commit(change)
}

func put(t *testing.T, r *replicated.Register, name, value string) {
	t.Helper()
	write(t, r, replicated.Write{Name: name, Value: []byte(value)})
}

func remove(t *testing.T, r *replicated.Register, name string) {
	t.Helper()
	write(t, r, replicated.Write{Name: name, Remove: true})
}

// content returns a register's entries in a comparable form.
func content(r *replicated.Register) string {
	var entries []string
	for _, name := range r.Names() {
		v, _ := r.Get(name)
		entries = append(entries, name+"="+string(v))
	}
	return strings.Join(entries, " ")
}

// checksums returns the checksums of all shards, which also cover versions and tombstones.
func checksums(r *replicated.Register) string {
	sums, err := r.ServeSums(wire.Marshal(make([]uint64, 64)))
	if err != nil {
		panic(err)
	}
	return string(sums)
}

func sameContent(rs []*replicated.Register) bool {
	return !slices.ContainsFunc(rs[1:], func(r *replicated.Register) bool {
		return checksums(r) != checksums(rs[0]) || content(r) != content(rs[0])
	})
}

// startWith starts the node n<i> with a register.
func (w *world) startWith(i int, r *replicated.Register) *node {
	cfg := w.config(fmt.Sprint("n", i))
	cfg.Register = r
	return w.start(i, cfg)
}

// registered starts n nodes with a register each.
func (w *world) registered(n int) (nodes []*node, rs []*replicated.Register) {
	w.t.Helper()
	for i := range n {
		rs = append(rs, replicated.New(nil))
		nodes = append(nodes, w.startWith(i+1, rs[i]))
	}
	w.awaitEachOther(time.Minute, nodes)
	return nodes, rs
}

func TestRegisterReachesAll(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		var told []string
		rs := []*replicated.Register{replicated.New(func(names []string) { told = append(told, names...) }),
			replicated.New(nil), replicated.New(nil)}
		first, n2, _ := w.startWith(1, rs[0]), w.startWith(2, rs[1]), w.startWith(3, rs[2])
		w.awaitMembers(time.Minute, "n1 n2 n3", first, n2)

		put(t, rs[1], "a", "1")
		put(t, rs[1], "big", strings.Repeat("x", 64<<10))
		begin := time.Now()
		for _, name := range []string{"a", "big"} {
			if err := n2.Announce(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		expect.InRange(t, "time of both announcements", time.Since(begin), 0, 100*time.Millisecond)
		expect.Equal(t, "all registers are equal", sameContent(rs), true)
		expect.Equal(t, "changed names", told, []string{"a", "big"})
		remove(t, rs[0], "a")
		expect.Equal(t, "error of Announce", first.Announce(t.Context(), "a"), nil)
		expect.Equal(t, "all registers are equal", sameContent(rs), true)
		// An idle cluster sends very little.
		before := w.net.Stats()
		time.Sleep(time.Minute)
		expect.InRange(t, "streams", n2.rpc.Stats().LargeOut, 0, 4)
		if w.net.Stats() == before {
			t.Error("the network stands still")
		}
	})
}

func TestLateJoinerHasTheRegister(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	inBubble(t, func(t *testing.T, w *world) {
		_, rs := w.registered(2)
		for i := range 3000 {
			put(t, rs[i%2], fmt.Sprint("name", i), strings.Repeat("v", i%1000))
			if i%10 == 0 {
				remove(t, rs[i%2], fmt.Sprint("name", i))
			}
		}
		w.within(time.Minute, "two agree", func() bool { return sameContent(rs) })
		rs = append(rs, replicated.New(nil))
		put(t, rs[2], "own", "1")
		w.startWith(3, rs[2])
		w.within(time.Second, "three agree", func() bool { return sameContent(rs) })
		expect.Equal(t, "names", len(rs[0].Names()), 2701)
	})
}

func TestAnnounceHonorsItsContext(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		nodes, rs := w.registered(3)
		w.net.Isolate(at(3))
		put(t, rs[0], "a", "1")
		expect.Equal(t, "Announce", nodes[0].Announce(w.timeout(time.Second/2), "a"), context.DeadlineExceeded)
		expect.Equal(t, "content of n2 and n3", []string{content(rs[1]), content(rs[2])}, []string{"a=1", ""})
		w.net.Reconnect(at(3))
		w.within(3*time.Second, "the third has it", func() bool { return sameContent(rs) })
	})
}

// A member applies a write, but its responses are lost for longer than it caches them. Once the link recovers, it
// acknowledges new writes again.
func TestAnnounceAfterResponsesWereLost(t *testing.T) {
	scale.SkipIfQuick(t)
	inBubble(t, func(t *testing.T, w *world) {
		w.noRelays = true
		nodes, rs := w.registered(3)
		w.net.Cut(at(3), at(1)) // it stays a member, since n2 can reach it
		put(t, rs[0], "a", "1")
		expect.Equal(t, "Announce", nodes[0].Announce(w.timeout(time.Second/2), "a"), context.DeadlineExceeded)
		time.Sleep(90 * time.Second)
		expect.Equal(t, "content of n3", content(rs[2]), "a=1")
		w.wantMembers("n1 n2 n3", nodes...)
		w.net.Heal()
		put(t, rs[0], "a", "2")
		expect.Equal(t, "Announce over the healed link", nodes[0].Announce(w.timeout(30*time.Second), "a"), nil)
	})
}

// A node that misses a write gets it through another member.
func TestRegisterReplicatesThroughAThirdNode(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.noRelays = true
		nodes, rs := w.registered(3)
		w.net.Cut(at(1), at(3))
		w.net.Cut(at(3), at(1))
		put(t, rs[0], "a", "1")
		_ = nodes[0].Announce(w.timeout(10*time.Millisecond), "a")
		// The second node pulls from a random member about once a second. Ten seconds would sometimes be too short.
		w.within(time.Minute, "the third has it", func() bool { return sameContent(rs) })
	})
}

// All nodes write at random while messages are lost, duplicated and delayed. Nodes are partitioned, crash, and restart
// from disk. After a quiet period, all registers are equal and hold the last write that had time to replicate.
func TestRegistersAgreeAfterRandomSchedules(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	scale.Seeds(t, 1, func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(time.Minute) })
			w := &world{t: t, net: simnet.New(seed)}
			randomSchedule(w, rand.New(rand.NewPCG(seed, 2)))
		})
	})
}

// sameProcesses reports whether no view contains a former process. A restarted node fetches the register before the
// others see it.
func sameProcesses(nodes []*node) bool {
	return !slices.ContainsFunc(nodes, func(n *node) bool { return !n.holdsName(nodes...) })
}

func randomSchedule(w *world, rng *rand.Rand) {
	t := w.t
	bad := simnet.Conditions{Loss: 0.2, Duplicate: 0.1, DelayMin: 200 * time.Microsecond,
		DelayMax: 20 * time.Millisecond}
	good := simnet.Conditions{DelayMin: 200 * time.Microsecond, DelayMax: time.Millisecond}
	w.set(good)
	nodes, rs := w.registered(4)
	w.set(bad)
	down := -1
	for i := range 60 {
		n := rng.IntN(len(nodes))
		switch {
		case rng.IntN(10) == 0:
			w.net.Partition([]string{at(1), at(2)}, []string{at(3), at(4)})
		case rng.IntN(8) == 0:
			w.net.Heal()
		case down < 0 && rng.IntN(8) == 0:
			down = n
			w.crash(nodes[n])
		case down >= 0 && rng.IntN(3) == 0:
			kept := rs[down].Encode()
			rs[down] = replicated.New(nil)
			expect.Equal(t, "error of Restore", rs[down].Restore(kept), nil)
			nodes[down] = w.startWith(down+1, rs[down])
			down = -1
		case n != down:
			name := fmt.Sprint("name", rng.IntN(6))
			if rng.IntN(4) == 0 {
				remove(t, rs[n], name)
			} else {
				put(t, rs[n], name, fmt.Sprint("value", i))
			}
			_ = nodes[n].Announce(w.timeout(time.Duration(rng.IntN(100))*time.Millisecond), name)
		}
		time.Sleep(time.Duration(rng.IntN(3000)) * time.Millisecond)
	}
	w.net.Heal()
	if down >= 0 {
		rs[down] = replicated.New(nil)
		nodes[down] = w.startWith(down+1, rs[down])
	}
	w.within(2*time.Minute, "all agree", func() bool {
		return sameContent(rs) && alive("n1 n2 n3 n4", nodes...) && sameProcesses(nodes)
	})
	// Let false suspicions clear first. A node that is considered dead misses writes, and would write with an old version.
	w.set(good)
	time.Sleep(30 * time.Second)
	w.within(time.Minute, "all see each other", func() bool {
		return alive("n1 n2 n3 n4", nodes...) && sameProcesses(nodes)
	})
	for i, n := range nodes {
		put(t, rs[i], "last", fmt.Sprint(i))
		if err := n.Announce(t.Context(), "last"); err != nil {
			t.Fatal(err)
		}
	}
	for i, r := range rs {
		if v, _ := r.Get("last"); string(v) != "3" {
			t.Errorf("node %d has %q of the write that knew of all others", i, v)
		}
	}
}
