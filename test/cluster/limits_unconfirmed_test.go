package cluster_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

var (
	confirmedLimits = []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(100)}}
	blockEve        = jatah.Override{Key: "eve", Block: true}
)

func TestAChangeFailsOnlyIfNoServerHasIt(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	for _, tc := range scale.Rows(3, []struct {
		name     string
		at       int // 1 to 3 are servers
		isolated []int
		since    time.Duration
		want     error
	}{
		{"just cut off", 4, []int{4}, 0, jatah.ErrNoAnswer},
		{"no fault", 4, nil, 0, nil},
		{"another instance is silent", 4, []int{5}, 0, nil},
		{"a server is silent", 4, []int{2}, 0, nil},
		{"long cut off", 4, []int{4}, 15 * time.Second, jatah.ErrNoAnswer},
		{"no quorum", 4, []int{2, 3}, 15 * time.Second, nil},
		{"at an isolated server", 1, []int{1}, 0, nil},
	}...) {
		simulateCase(t, tc.name, func(t *testing.T) {
			c := testnode.StartFleet(t, scale.FirstSeed(), 3, 2, confirmedLimits)
			c.Isolate(tc.isolated...)
			time.Sleep(tc.since)
			node, begin := c.Node(tc.at), time.Now()
			expect.Is(t, "SetOverride", node.SetOverride(t.Context(), "api", blockEve), tc.want)
			expect.InRange(t, "its duration", time.Since(begin), 0, time.Second)
			expect.Equal(t, "a server has the block", len(c.Node(1).Overrides("api")) == 1, tc.want == nil)
			expect.Equal(t, "blocked here", limittest.Resolve(node, "api").Take(t.Context(), "eve", 1).Blocked, true)
			c.Net.Heal()
			time.Sleep(8 * time.Second)
			for _, n := range c.Nodes() {
				expect.Equal(t, "blocks after the fault", len(n.Overrides("api")), 1)
			}
		})
	}
}

func TestAJobWithAWrongAddressCannotChangeAnything(t *testing.T) {
	simulate(t, func(t *testing.T) {
		job := testnode.NewCluster(t, 1).Open(1, testnode.Config{Servers: testnode.AddrsOf(99)})
		_, err := job.Define(confirmedLimits[0])
		expect.Is(t, "Define", err, nil)
		expect.Is(t, "RemoveOverride", job.RemoveOverride(t.Context(), "api", blockEve), jatah.ErrNoAnswer)
		expect.Is(t, "Unpublish", job.Unpublish(t.Context(), "api"), jatah.ErrNoAnswer)
		for range 2 {
			expect.Is(t, "SetOverride", job.SetOverride(t.Context(), "api", blockEve), jatah.ErrNoAnswer)
			l, err := job.Publish(t.Context(), jatah.Limit{Name: "api", Rate: jatah.PerHour(5)})
			expect.Is(t, "Publish", err, jatah.ErrNoAnswer)
			expect.Equal(t, "the rate at the job", l.Limit().Rate, jatah.PerHour(5))
		}
	})
}

// The instance has nothing to remove in a retry, nor if it has missed the block. The server has the block either way.
func TestARemovalCanBeRetriedUntilAServerHasIt(t *testing.T) {
	t.Parallel()
	for missed, want := range map[bool]error{false: jatah.ErrUnknownOverride, true: nil} {
		synctest.Test(t, func(t *testing.T) {
			c := testnode.StartFleet(t, scale.FirstSeed(), 1, 1, confirmedLimits)
			if missed {
				c.Isolate(2)
			}
			limittest.SetOverride(t, c.Node(1), "api", blockEve)
			c.Isolate(2)
			time.AfterFunc(5*time.Second, c.Net.Heal)
			err := jatah.ErrNoAnswer
			for try := 0; try < 200 && errors.Is(err, jatah.ErrNoAnswer); try++ {
				time.Sleep(100 * time.Millisecond)
				err = c.Node(2).RemoveOverride(t.Context(), "api", blockEve)
			}
			expect.Is(t, "the last RemoveOverride", err, want)
			expect.Equal(t, "blocks at the server", len(c.Node(1).Overrides("api")), 0)
		})
	}
}

func TestASilentMemberDelaysNothingThatANodeKnowsItself(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := testnode.StartFleet(t, scale.FirstSeed(), 3, 1, confirmedLimits)
		c.Isolate(3)
		server, began := testnode.Internal(c.Node(1)).Inspect(), time.Now()
		blocks := []spec.Override{{Prefix: "eve", Block: true}}
		server.ClusterInfo(t.Context())
		server.WidenBlocks(t.Context(), "api", blocks)
		expect.Is(t, "the block", server.UnmatchedBlocks(t.Context(), "api", blocks)[0], nil)
		expect.Equal(t, "wait", time.Since(began), 0)
	})
}

func TestAForgetThatHasFailedIsNotConfirmed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := testnode.StartFleet(t, scale.FirstSeed(), 1, 1, confirmedLimits)
		c.Isolate(2)
		node := testnode.Internal(c.Node(2))
		_, err := node.Topics().Call(t.Context(), node.Name(), "jatah.forget", wire.Marshal(struct{ Name string }{"n9"}))
		expect.ErrorSays(t, "the request", err, fanout.ErrBadResponse, "no server has confirmed")
	})
}
