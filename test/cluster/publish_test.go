package clustertest

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// publishing is a bubble of nodes whose own limit does not matter.
func publishing(t *testing.T, seed uint64, n int, f func(b *bubble)) {
	inBubble(t, seed, hourlyLimit("node", 10), 0, func(b *bubble) {
		b.start(n)
		f(b)
	})
}

func (h *host) publish(l jatah.Limit) {
	h.b.t.Helper()
	if _, err := h.node().Publish(h.b.t.Context(), l); err != nil {
		h.b.t.Fatal(err)
	}
}

// published returns a node's published limits in a form that can be compared.
func (h *host) published() string {
	var s []string
	for _, l := range h.node().Limits() {
		if h.node().Inspect().Published(l.Name) {
			s = append(s, fmt.Sprintf("%s=%v/%d/%s", l.Name, l.Rate, l.Burst, l.Parent))
		}
	}
	return strings.Join(s, " ")
}

func (b *bubble) agree() bool {
	up := b.up()
	for _, h := range up {
		if h.published() != up[0].published() {
			return false
		}
	}
	return true
}

func (b *bubble) mustAgree(limit time.Duration, want string) {
	b.t.Helper()
	b.within(limit, "all have "+want, func() bool { return b.agree() && b.up()[0].published() == want })
}

func hourlyLimit(name string, burst int64) jatah.Limit {
	return jatah.Limit{Name: name, Rate: jatah.PerHour(burst), Burst: burst}
}

// All nodes use a limit when Publish returns, and share it. Used tokens stay used when another node changes it.
func TestPublishReachesAllNodes(t *testing.T) {
	publishing(t, 1, 3, func(b *bubble) {
		t := b.t
		ctx := t.Context()
		take := func(h *host, n int64) int64 {
			t.Helper()
			l, ok := h.node().Lookup("api")
			if !ok {
				t.Fatalf("%s has no such limit", h.name)
			}
			var got int64
			for range n {
				if l.Take(ctx, "k", 1).OK {
					got++
				}
			}
			return got
		}
		begin := b.now()
		b.hosts[0].publish(hourlyLimit("api", 60))
		if !b.agree() || b.hosts[2].published() == "" || b.now()-begin > 100*time.Millisecond {
			t.Errorf("after %v: %q", b.now()-begin, b.hosts[2].published())
		}
		time.Sleep(time.Second)
		used := take(b.hosts[1], 20) + take(b.hosts[2], 20)
		time.Sleep(10 * time.Second)
		b.hosts[2].publish(hourlyLimit("api", 50))
		if want := "api=50/h/50/"; !b.agree() || b.hosts[0].published() != want {
			t.Errorf("%q, want %q", b.hosts[0].published(), want)
		}
		for range 5 {
			for _, h := range b.hosts {
				used += take(h, 50)
			}
			time.Sleep(10 * time.Second)
		}
		if used < 50 || used > 51 { // the first 40 count under the new burst; a minute refills about one
			t.Errorf("%d tokens of 50", used)
		}
		if err := b.hosts[1].node().Unpublish(ctx, "api"); err != nil {
			t.Fatal(err)
		}
		if !b.agree() || b.hosts[0].published() != "" {
			t.Errorf("%q", b.hosts[0].published())
		}
	})
}

// Different nodes publish a parent and its child. One node defines the name itself.
func TestPublishParentsAndOwnDefinitions(t *testing.T) {
	publishing(t, 1, 3, func(b *bubble) {
		t := b.t
		own := hourlyLimit("own", 3)
		if _, err := testnode.Define(b.hosts[2].node(), own); err != nil {
			t.Fatal(err)
		}
		b.hosts[0].publish(hourlyLimit("total", 100))
		child := hourlyLimit("child", 10)
		child.Parent = "total"
		b.hosts[1].publish(child)
		b.mustAgree(time.Second, "child=10/h/10/total total=100/h/100/")
		b.hosts[0].publish(hourlyLimit("own", 7))
		if l, _ := b.hosts[2].node().Lookup("own"); l.Limit().Burst != 3 ||
			b.hosts[2].node().Inspect().Published("own") {
			t.Errorf("the program's own definition lost: %+v", l.Limit())
		}
		if _, err := b.hosts[2].node().Publish(t.Context(), hourlyLimit("own", 8)); !errors.Is(err, errs.ErrDefined) {
			t.Errorf("%v", err)
		}
		testnode.Remove(b.hosts[2].node(), "own")
		b.mustAgree(time.Second, "child=10/h/10/total own=7/h/7/ total=100/h/100/")
	})
}

// Two nodes publish at the same moment, many times. All nodes end with the same definition.
func TestPublishAtTheSameMoment(t *testing.T) {
	publishing(t, 1, 3, func(b *bubble) {
		t := b.t
		if err := b.net.Set(simnet.Conditions{DelayMin: 200 * time.Microsecond,
			DelayMax: 5 * time.Millisecond}); err != nil {
			t.Fatal(err)
		}
		differed := 0
		for i := range 100 {
			done := make(chan struct{}, 2)
			for j, h := range b.hosts[:2] {
				go func() {
					if _, err := h.node().Publish(t.Context(), hourlyLimit("api", int64(10+2*i+j))); err != nil {
						t.Error(err)
					}
					done <- struct{}{}
				}()
			}
			<-done
			<-done
			if !b.agree() {
				differed++
			}
			b.within(time.Second, "all agree", b.agree)
		}
		if differed > 0 {
			t.Errorf("%d times they differed though both had been told", differed)
		}
	})
}

// Both sides of a partition publish, the same name and others: when it heals all agree.
func TestPublishDuringAPartition(t *testing.T) {
	publishing(t, 1, 4, func(b *bubble) {
		t := b.t
		b.hosts[0].publish(hourlyLimit("api", 10))
		b.hosts[0].publish(hourlyLimit("old", 10))
		b.net.Partition([]string{b.hosts[0].addr, b.hosts[1].addr}, []string{b.hosts[2].addr, b.hosts[3].addr})
		begin := b.now()
		b.hosts[0].publish(hourlyLimit("api", 11))
		if took := b.now() - begin; took > 1100*time.Millisecond {
			t.Errorf("Publish took %v", took)
		}
		time.Sleep(15 * time.Second) // they have lost each other
		b.hosts[1].publish(hourlyLimit("left", 1))
		b.hosts[2].publish(hourlyLimit("api", 12))
		b.hosts[3].publish(hourlyLimit("api", 13)) // the later version of the two sides
		b.hosts[3].publish(hourlyLimit("right", 2))
		if err := b.hosts[2].node().Unpublish(t.Context(), "old"); err != nil {
			t.Fatal(err)
		}
		b.net.Heal()
		b.mustAgree(time.Minute, "api=13/h/13/ left=1/h/1/ right=2/h/2/")
	})
}

// A node that joins later gets the published limits. Its old state brings no removed limit back. A stop of all nodes
// loses nothing.
func TestPublishedLimitsAndLateJoiners(t *testing.T) {
	dir := t.TempDir()
	inBubble(t, 1, hourlyLimit("node", 10), 0, func(b *bubble) {
		t := b.t
		b.tune = func(c *jatah.Config) { c.StateDir = filepath.Join(dir, c.Node) }
		b.start(3)
		for i := range 20 {
			b.hosts[i%3].publish(hourlyLimit(fmt.Sprint("l", i), 10))
		}
		b.hosts[2].leave()
		for i := range 19 {
			if err := b.hosts[i%2].node().Unpublish(t.Context(), fmt.Sprint("l", i)); err != nil {
				t.Fatal(err)
			}
		}
		b.hosts[0].publish(hourlyLimit("new", 5))
		b.add(1) // a new node
		for _, h := range b.hosts[2:] {
			h.open()
		}
		b.together(30*time.Second, 4)
		b.mustAgree(time.Second, "l19=10/h/10/ new=5/h/5/")
		b.stopAll(true)
		time.Sleep(time.Hour)
		for _, h := range b.hosts {
			if l := h.open(); !l.node.Inspect().Published("new") {
				t.Errorf("%s has nothing before it has met anybody", h.name)
			}
		}
		b.mustAgree(30*time.Second, "l19=10/h/10/ new=5/h/5/")
	})
}

// A node restarts before the others have noticed its crash. It must have all published limits when it is ready. Its
// own changes must then win over the earlier ones.
func TestARestartedNodeHasTheLimitsWhenItIsReady(t *testing.T) {
	for i := range scale.Pick[uint64](2, 5) {
		publishing(t, scale.FirstSeed()+i, 3, func(b *bubble) {
			b.together(time.Minute, 3)
			for i := range 10 {
				b.hosts[0].publish(hourlyLimit("x", int64(10+i)))
			}
			b.hosts[2].crash()
			time.Sleep(3 * time.Second)
			h := b.hosts[2]
			h.open()
			if err := testnode.WaitDecides(b.t.Context(), h.node()); err != nil {
				b.t.Fatal(err)
			}
			if x, ok := h.node().Lookup("x"); !ok || x.Limit().Burst != 19 {
				b.problem("it is ready and has no limit, or an old one")
			}
			h.publish(hourlyLimit("x", 77))
			b.mustAgree(10*time.Second, "x=77/h/77/")
		})
	}
}

// With 20 % packet loss, a change reaches all nodes in the end, and nearly always within a second.
func TestPublishUnderLoss(t *testing.T) {
	publishing(t, 1, 3, func(b *bubble) {
		t := b.t
		b.weather(simnet.Conditions{Loss: 0.2, DelayMin: 200 * time.Microsecond, DelayMax: 2 * time.Millisecond})
		late := 0
		for i := range 50 {
			begin := b.now()
			b.hosts[i%3].publish(hourlyLimit("api", int64(1+i)))
			want := fmt.Sprintf("api=%d/h/%d/", i+1, i+1)
			b.mustAgree(10*time.Second, want)
			if b.now()-begin > time.Second {
				late++
			}
		}
		if late > 1 {
			t.Errorf("%d of 50 took more than a second", late)
		}
	})
}
