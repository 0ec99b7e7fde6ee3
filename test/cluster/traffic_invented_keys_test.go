package cluster_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// invaded is a cluster in which a client invents keys.
type invaded struct {
	*testnode.Cluster
	turn int
}

var invadedLimits = []jatah.Limit{
	{Name: "daily", Rate: jatah.PerDay(1000), Algorithm: jatah.FixedWindow},
	{Name: "api", Rate: jatah.PerMinute(100)},
	{Name: "login", Rate: jatah.PerDay(5)},
}

// at returns a limit at the next node in turn.
func (c *invaded) at(limit string) *jatah.Limiter {
	c.turn++
	return c.At(c.turn, limit)
}

// visit takes a token of each of n numbered keys, at 10,000 a second, and returns how many takes were allowed.
func (c *invaded) visit(limit, format string, n int) (allowed int) {
	for first := 0; first < n; first += 100 {
		l, takes := c.at(limit), make([]jatah.Request, min(100, n-first))
		for i := range takes {
			takes[i] = jatah.Request{Limiter: l, Key: fmt.Sprintf(format, first+i), Cost: 1}
		}
		for _, d := range c.Nodes()[c.turn%len(c.Nodes())].Batch(c.T.Context(), takes) {
			if d.OK {
				allowed++
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	return allowed
}

func (c *invaded) wantOthersServed(when string) {
	c.T.Helper()
	expect.Equal(c.T, when+": old users", c.visit("api", "old %d", 5), 5)
	expect.Equal(c.T, when+": new users", c.visit("api", when+" %d", 10), 10)
	expect.Equal(c.T, when+": new logins", c.visit("login", when+" %d", 10), 10)
	expect.Equal(c.T, when+": spent keys", c.visit("daily", "spent %d", 6), 0)
}

func TestInventedKeysLeaveRoomForOtherLimits(t *testing.T) {
	t.Parallel()
	for _, row := range scale.Rows(1, []struct {
		nodes, keys int
		format      string
		cfg         testnode.Config
	}{
		{1, 4000, "%d", testnode.Config{MaxKeys: 3000}},
		{1, 12_000, "%0900d", testnode.Config{MaxMemory: 8 << 20}},
		{3, 12_000, "%d", testnode.Config{MaxKeys: 3000}},
		{3, 16_000, "%0900d", testnode.Config{MaxMemory: 8 << 20}},
	}...) {
		synctest.Test(t, func(t *testing.T) {
			var log testlog.Log
			row.cfg.Limits, row.cfg.Logger = invadedLimits, log.Logger()
			c := &invaded{Cluster: testnode.StartCluster(t, row.nodes, row.cfg)}
			for i := range 6 {
				limittest.WantOK(t, "the whole quota", c.at("daily").Take(t.Context(), fmt.Sprint("spent ", i), 1000))
			}
			c.at("daily").Take(t.Context(), "light", 3)
			c.wantOthersServed("before")

			expect.InRange(t, "invented keys that fit", c.visit("daily", row.format, row.keys), row.keys/3, row.keys-1)
			c.wantOthersServed("during")
			time.Sleep(15 * time.Second)
			c.wantOthersServed("after")
			expect.InRange(t, "warnings that name the limit", log.Count(slog.LevelWarn, "limit=daily"), 1, 2*row.nodes)

			if row.nodes > 1 { // the others take over its keys, beyond their bounds
				c.Crash(3)
				time.Sleep(10 * time.Second)
				c.wantOthersServed("after a crash")
			}
			limittest.WantLeft(t, c.at("daily"), "light", 997)
			for _, n := range c.Nodes() {
				m := n.Inspect().Stats().Memory
				expect.InRange(t, "bytes", m.Used, 0, m.Limit/4*5+m.Limit/64) // a whole partition arrives at once
			}
		})
	}
}

// In password spraying, each key matters, so none may be forgotten to make room.
func TestSprayingGetsNoExtraGuesses(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := &invaded{Cluster: testnode.StartCluster(t, 1, testnode.Config{Limits: invadedLimits, MaxKeys: 800})}
		guesses := 0
		for range 8 {
			guesses += c.visit("login", "account %d", 1000)
		}
		expect.InRange(t, "guesses for the 700 accounts that fit", guesses, 5*700, 5*705)
		expect.Equal(t, "users of another limit", c.visit("api", "%d", 10), 10)
		if got := fmt.Sprint(diagnosisAt(t, c.Node(1)).Findings); !strings.Contains(got, `new keys of the limit "login"`) {
			t.Errorf("the doctor does not name the flooded limit: %s", got)
		}
	})
}

// Such a peer keeps its keys in the backlogs of its fallback.
func TestInventedKeysLeaveRoomAtAPeerWithoutACluster(t *testing.T) {
	scale.SkipIfQuick(t)
	simulate(t, func(t *testing.T) {
		c := &invaded{Cluster: testnode.NewCluster(t, 1)}
		n := c.Embed(1, testnode.Config{Join: testnode.AddrsOf(2), Expect: 3, MaxMemory: 8 << 20})
		for _, l := range invadedLimits {
			n.MustDefine(l)
		}
		// A million in the default of 448 MiB are 17,857 in 8 MiB.
		expect.InRange(t, "keys as long as a UUID that fit", c.visit("daily", "%036d", 20_000), 17_857, 19_999)
		expect.Equal(t, "the flooded limit", n.Inspect().Stats().Memory.Flooded, "daily")
		expect.Equal(t, "users of another limit", c.visit("api", "%d", 100), 100)
	})
}
