package clustertest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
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
		wantAtAll := func(want string) {
			t.Helper()
			for _, h := range b.hosts {
				expect.Equal(t, "published limits of "+h.name, h.published(), want)
			}
		}
		begin := b.now()
		b.hosts[0].publish(hourlyLimit("api", 60))
		expect.InRange(t, "duration of Publish", b.now()-begin, 0, 100*time.Millisecond)
		wantAtAll("api=60/h/60/")
		time.Sleep(time.Second)
		used := take(b.hosts[1], 20) + take(b.hosts[2], 20)
		time.Sleep(10 * time.Second)
		b.hosts[2].publish(hourlyLimit("api", 50))
		wantAtAll("api=50/h/50/")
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
		wantAtAll("")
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
			testnode.WaitReady(b.t, h.node())
			if x, ok := h.node().Lookup("x"); !ok || x.Limit().Burst != 19 {
				b.problem("it is ready and has no limit, or an old one")
			}
			h.publish(hourlyLimit("x", 77))
			b.mustAgree(10*time.Second, "x=77/h/77/")
		})
	}
}

// Two nodes publish at the same moment, many times. All nodes end with the same definition.
func TestPublishAtTheSameMoment(t *testing.T) {
	publishing(t, 1, 3, func(b *bubble) {
		t := b.t
		b.weather(simnet.Conditions{DelayMin: 200 * time.Microsecond, DelayMax: 5 * time.Millisecond})
		for i := range 100 {
			atOnce(b.hosts[:2], func(h *host) {
				_, err := h.node().Publish(t.Context(), hourlyLimit("api", int64(10+2*i+h.number)))
				expect.Is(t, "Publish at "+h.name, err, nil)
			})
			if !b.agree() {
				t.Fatalf("round %d: the nodes differ after both calls have returned", i)
			}
		}
	})
}
