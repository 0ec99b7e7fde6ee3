package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

var dollars = jatah.Limit{Name: "usd", Rate: jatah.PerMonth(100_000), Algorithm: jatah.FixedWindow,
	Calendar: jatah.CalendarMonth, Fallback: jatah.FallbackWait}

// A resetScene is a node with a limit, and a key that no other scene uses.
type resetScene struct {
	*testing.T
	node *jatah.Node
	l    *jatah.Limiter
	key  string
}

// inResetScenes runs a story on a node that runs alone, and on each of three peers, of which one owns the key. It does
// so under a window that awaits its backup, a window with allowances, and a bucket.
func inResetScenes(t *testing.T, story func(s resetScene)) {
	lenient := dollars
	lenient.Name, lenient.Fallback = "lenient", jatah.FallbackLocal
	limits := []jatah.Limit{dollars, lenient, {Name: "bucket", Rate: jatah.PerHour(1), Burst: 100_000}}
	simulate(t, func(t *testing.T) {
		cfg := testnode.Config{Limits: limits}
		nodes := append(testnode.StartCluster(t, 3, cfg).Nodes(), testnode.Start(t, cfg))
		time.Sleep(3 * time.Second)
		for i, node := range nodes {
			for _, limit := range limits {
				s := resetScene{t, node, limittest.Resolve(node, limit.Name), "ada"}
				t.Logf("%s at node %d", limit.Name, i)
				s.reset()
				time.Sleep(time.Second)
				story(s)
			}
		}
	})
}

func (s resetScene) reset() { expect.Is(s.T, "Reset", s.l.Reset(s.Context(), s.key), nil) }

// hold takes an estimate, and returns the function that settles it.
func (s resetScene) hold(estimate int64) (settle func(used int64)) {
	h, r := s.node.Hold(s.Context(), []jatah.Request{{Limiter: s.l, Key: s.key, Cost: estimate}})
	expect.Equal(s.T, "the hold is allowed", r.OK, true)
	return func(used int64) {
		expect.Is(s.T, "Settle", h.Settle(s.Context(), map[string]int64{s.l.Limit().Name: used}), nil)
	}
}

func (s resetScene) wantSpent(want int64) {
	s.Helper()
	time.Sleep(time.Second) // for the deltas
	expect.Equal(s.T, "spent", limittest.Peek(s.T, s.l, s.key).Spent, want)
}

// An operator resets a customer during a call. The call's refund must not pay for the usage after the reset.
func TestARefundFromBeforeAResetReturnsNothing(t *testing.T) {
	scale.SkipIfQuick(t)
	inResetScenes(t, func(s resetScene) {
		for _, pause := range []time.Duration{time.Millisecond, 7 * time.Second} { // the longer one outlasts a sweep
			settle := s.hold(50)
			time.Sleep(pause)
			s.reset()
			time.Sleep(pause)
			for range 100 { // enough for a cell
				s.l.Take(s.Context(), s.key, 1)
			}
			time.Sleep(pause)
			settle(10)
			s.wantSpent(100)
		}
	})
}

// This is the repair of docs/how-to/customer-quotas.md, with open calls that the ledger does not have yet.
func TestLoweringACountDuringACall(t *testing.T) {
	scale.SkipIfQuick(t)
	inResetScenes(t, func(s resetScene) {
		if s.l.Limit().Algorithm != jatah.FixedWindow {
			return
		}
		s.l.Take(s.Context(), s.key, 5000+9000) // 5,000 are in the ledger, and a crash has left 9,000
		settle, settleOther := s.hold(4000), s.hold(4000)
		s.reset()
		restoreUsage(s.T, s.l, s.key, 5000, january)
		settle(100)
		expect.Equal(s.T, "spent after one call", limittest.Peek(s.T, s.l, s.key).Spent, 5100)
		settleOther(20)
		s.wantSpent(5120)
	})
}

func TestATakeAfterAResetIsRefunded(t *testing.T) {
	scale.SkipIfQuick(t)
	inResetScenes(t, func(s resetScene) {
		for _, pause := range []time.Duration{0, time.Second} {
			s.l.Take(s.Context(), s.key, 700)
			s.reset()
			time.Sleep(pause)
			settle := s.hold(50)
			time.Sleep(time.Second)
			settle(30)
			s.l.Refund(s.Context(), s.key, 10) // names no take
			s.wantSpent(20)
		}
	})
}

func TestAResetOutlastsARestart(t *testing.T) {
	simulate(t, func(t *testing.T) {
		ctx, cfg := t.Context(), testnode.Config{Limits: []jatah.Limit{dollars}}
		cfg.StateDir = t.TempDir()
		node := testnode.Start(t, cfg)
		usd := limittest.Resolve(node, "usd")
		take, takenAt := usd.Take(ctx, "ada", 500), time.Now()
		time.Sleep(time.Second)
		expect.Is(t, "Reset", usd.Reset(ctx, "ada"), nil)
		time.Sleep(time.Minute)
		expect.Is(t, "Close", node.Close(), nil)

		usd = limittest.Resolve(testnode.Start(t, cfg), "usd")
		time.Sleep(time.Minute)
		usd.Take(ctx, "ada", 1000)
		expect.Is(t, "RefundTake", usd.RefundTake(ctx, "ada", 490, take, takenAt).Err, nil)
		expect.Equal(t, "spent", limittest.Peek(t, usd, "ada").Spent, 1000)
	})
}

// A service that resets each key after a login must have as much room for other keys as a new node.
func TestKeysThatWereResetTakeNoRoomOfAStandaloneNode(t *testing.T) {
	simulate(t, func(t *testing.T) {
		fits := func(resets int) (keys int) {
			cfg := testnode.Config{Limits: []jatah.Limit{dollars}}
			cfg.MaxKeys = 1000
			usd := limittest.Resolve(testnode.Start(t, cfg), "usd")
			for i := range resets {
				limittest.WantOK(t, "a take", usd.Take(t.Context(), fmt.Sprint("reset", i), 1))
				expect.Is(t, "Reset", usd.Reset(t.Context(), fmt.Sprint("reset", i)), nil)
			}
			time.Sleep(time.Minute)
			for usd.Take(t.Context(), fmt.Sprint(keys), 1).OK {
				keys++
			}
			return keys
		}
		expect.Equal(t, "the keys that fit", fits(3000), fits(0))
	})
}
