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

// publishing is a cluster of nodes whose own limit does not matter.
func publishing(t *testing.T, seed uint64, n int, f func(cc *checkedCluster)) {
	inCluster(t, seed, perHour("node", 10), 0, func(cc *checkedCluster) {
		cc.start(n)
		f(cc)
	})
}

func (h *host) publish(l jatah.Limit) {
	h.cc.t.Helper()
	if _, err := h.node().Publish(h.cc.t.Context(), l); err != nil {
		h.cc.t.Fatal(err)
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

func (cc *checkedCluster) agree() bool {
	up := cc.up()
	for _, h := range up {
		if h.published() != up[0].published() {
			return false
		}
	}
	return true
}

func (cc *checkedCluster) mustAgree(limit time.Duration, want string) {
	cc.t.Helper()
	cc.within(limit, "all have "+want, func() bool { return cc.agree() && cc.up()[0].published() == want })
}

// All nodes use a limit when Publish returns, and share it. Used tokens stay used when another node changes it.
func TestPublishReachesAllNodes(t *testing.T) {
	publishing(t, 1, 3, func(cc *checkedCluster) {
		t := cc.t
		ctx := t.Context()
		wantAtAll := func(want string) {
			t.Helper()
			for _, h := range cc.hosts {
				expect.Equal(t, "published limits of "+h.name, h.published(), want)
			}
		}
		begin := cc.now()
		cc.hosts[0].publish(perHour("api", 60))
		expect.InRange(t, "duration of Publish", cc.now()-begin, 0, 100*time.Millisecond)
		wantAtAll("api=60/h/60/")
		time.Sleep(time.Second)
		for _, h := range cc.hosts[1:] {
			wantOK(t, "a take at "+h.name, limiterAt(h.node(), "api").Take(ctx, "k", 20))
		}

		cc.hosts[2].publish(perHour("api", 50))
		wantAtAll("api=50/h/50/")
		expect.Equal(t, "tokens left of 50", drain(limiterAt(cc.hosts[0].node(), "api"), "k"), 10)
		if err := cc.hosts[1].node().Unpublish(ctx, "api"); err != nil {
			t.Fatal(err)
		}
		wantAtAll("")
	})
}

// A node that joins later gets the published limits. Its old state brings no removed limit back. A stop of all nodes
// loses nothing.
func TestPublishedLimitsAndLateJoiners(t *testing.T) {
	dir := t.TempDir()
	inCluster(t, 1, perHour("node", 10), 0, func(cc *checkedCluster) {
		t := cc.t
		cc.tune = func(c *jatah.Config) { c.StateDir = filepath.Join(dir, c.Node) }
		cc.start(3)
		for i := range 20 {
			cc.hosts[i%3].publish(perHour(fmt.Sprint("l", i), 10))
		}
		cc.hosts[2].leave()
		for i := range 19 {
			if err := cc.hosts[i%2].node().Unpublish(t.Context(), fmt.Sprint("l", i)); err != nil {
				t.Fatal(err)
			}
		}
		cc.hosts[0].publish(perHour("new", 5))
		cc.add(1) // a new node
		for _, h := range cc.hosts[2:] {
			h.open()
		}
		cc.together(30*time.Second, 4)
		cc.mustAgree(time.Second, "l19=10/h/10/ new=5/h/5/")
		cc.stopAll(true)
		time.Sleep(time.Hour)
		for _, h := range cc.hosts {
			if l := h.open(); !l.node.Inspect().Published("new") {
				t.Errorf("%s has nothing before it has met anybody", h.name)
			}
		}
		cc.mustAgree(30*time.Second, "l19=10/h/10/ new=5/h/5/")
	})
}

// A node restarts before the others have noticed its crash. It must have all published limits when it is ready. Its
// own changes must then win over the earlier ones.
func TestARestartedNodeHasTheLimitsWhenItIsReady(t *testing.T) {
	for i := range scale.Pick[uint64](2, 5) {
		publishing(t, scale.FirstSeed()+i, 3, func(cc *checkedCluster) {
			cc.together(time.Minute, 3)
			for i := range 10 {
				cc.hosts[0].publish(perHour("x", int64(10+i)))
			}
			cc.hosts[2].crash()
			time.Sleep(3 * time.Second)
			h := cc.hosts[2]
			h.open()
			testnode.WaitReady(cc.t, h.node())
			if x, ok := h.node().Lookup("x"); !ok || x.Limit().Burst != 19 {
				cc.problem("it is ready and has no limit, or an old one")
			}
			h.publish(perHour("x", 77))
			cc.mustAgree(10*time.Second, "x=77/h/77/")
		})
	}
}

// Two nodes publish at the same moment, many times. All nodes end with the same definition.
func TestPublishAtTheSameMoment(t *testing.T) {
	publishing(t, 1, 3, func(cc *checkedCluster) {
		t := cc.t
		cc.nodes.SetConditions(simnet.Conditions{DelayMin: 200 * time.Microsecond, DelayMax: 5 * time.Millisecond})
		for i := range 100 {
			atOnce(cc.hosts[:2], func(h *host) {
				_, err := h.node().Publish(t.Context(), perHour("api", int64(10+2*i+h.number)))
				expect.Is(t, "Publish at "+h.name, err, nil)
			})
			if !cc.agree() {
				t.Fatalf("round %d: the nodes differ after both calls have returned", i)
			}
		}
	})
}
