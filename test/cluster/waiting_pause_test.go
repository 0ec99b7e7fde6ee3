package cluster_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

var (
	evenlyPaced = jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Burst: 1}
	largeBucket = jatah.Limit{Name: "api", Rate: jatah.PerSecond(100), Burst: 5000}
)

// wantWait checks that a take of a key is denied for about so long.
func wantWait(t *testing.T, what string, l *jatah.Limiter, key string, left time.Duration) {
	t.Helper()
	if d := l.Take(t.Context(), key, 1); d.OK || d.Err != nil || (d.RetryAfter-left).Abs() > time.Second {
		t.Errorf("%s: got %v, want a wait of %v", what, d, left)
	}
}

// wantPaused is wantWait at all nodes.
func wantPaused(t *testing.T, what string, c *testnode.Cluster, key string, left time.Duration) {
	t.Helper()
	for _, host := range c.Hosts() {
		wantWait(t, fmt.Sprint(what, ", host ", host), c.Limiter(host, "api"), key, left)
	}
}

// throttlesOnce is a destination that answers its tenth request with a 429. By then, each replica has a booking.
type throttlesOnce struct{ requests atomic.Int64 }

func (d *throttlesOnce) RoundTrip(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if d.requests.Add(1) == 10 {
		w.Header().Set("Retry-After", "30")
		w.WriteHeader(http.StatusTooManyRequests)
	}
	return w.Result(), nil
}

func TestOne429PausesAllReplicas(t *testing.T) {
	scale.SkipIfQuick(t)
	for name, row := range map[string]struct {
		servers int
		shared  bool
	}{"peers": {0, true}, "instances": {2, true}, "without Pause": {0, false}} {
		simulateCase(t, name, func(t *testing.T) {
			c := testnode.StartFleet(t, 1, row.servers, 4, []jatah.Limit{evenlyPaced})
			ctx, cancel := context.WithCancel(t.Context())
			var destination throttlesOnce
			var senders sync.WaitGroup
			for _, host := range c.Serving() {
				l := c.Limiter(host, "api")
				cfg := client.TransportConfig{
					Wait: func(r *http.Request, key string) error { return l.Wait(r.Context(), key, 1).Err },
				}
				if row.shared {
					cfg.Pause = l.Pause
				}
				transport, err := client.NewTransport(&destination, cfg)
				must(t, err)
				senders.Go(func() {
					for {
						resp, err := transport.RoundTrip(httptest.NewRequestWithContext(ctx, "POST", "http://partner.test/", nil))
						if err != nil {
							expect.Is(t, "RoundTrip", err, context.Canceled)
							return
						}
						resp.Body.Close()
					}
				})
			}
			time.Sleep(29 * time.Second)
			during := destination.requests.Load() - 10
			time.Sleep(11 * time.Second)
			cancel()
			senders.Wait()
			expect.Equal(t, fmt.Sprint("no request during the pause, of ", during), during == 0, row.shared)
			expect.InRange(t, "requests in the next 11 s", destination.requests.Load()-10-during, 85, 112)
		})
	}
}

func TestAPauseOnlyExtends(t *testing.T) {
	awayFromTheOwner(t, largeBucket, func(t *testing.T, c *testnode.Cluster, l *jatah.Limiter, key string) {
		const s = time.Second
		for i, row := range []struct{ pause, left time.Duration }{
			{4 * s, 4 * s}, {s, 4 * s}, {4 * s, 4 * s}, {0, 4 * s}, {-s, 4 * s}, {8 * s, 8 * s},
		} {
			must(t, c.At(i, "api").Pause(t.Context(), key, row.pause))
			wantPaused(t, fmt.Sprint("after ", row.pause), c, key, row.left)
		}
		limittest.WantOK(t, "another key", l.Take(t.Context(), "other", 1))

		testnode.Concurrently(2, func(i int) {
			time.Sleep(time.Duration(i) * 100 * time.Microsecond) // less than the delay of the network
			expect.Is(t, "Pause", c.At(i, "api").Pause(t.Context(), "both", time.Minute>>(5*i)), nil)
		})
		wantPaused(t, "after two at once", c, "both", time.Minute)

		time.Sleep(9 * s)
		expect.InRange(t, "tokens a second after the pause", limittest.Drain(l, key), 80, 150)
	})
}

func TestAPauseEndsLocalDecisions(t *testing.T) {
	for name, row := range map[string]struct {
		limit jatah.Limit
		gap   time.Duration
	}{
		"allowance": {largeBucket, 50 * time.Millisecond},
		"grant":     {jatah.Limit{Name: "api", Rate: jatah.PerSecond(5000)}, time.Millisecond / 2},
	} {
		t.Run(name, func(t *testing.T) {
			awayFromTheOwner(t, row.limit, func(t *testing.T, c *testnode.Cluster, l *jatah.Limiter, key string) {
				for range 1100 * time.Millisecond / row.gap {
					l.Take(t.Context(), key, 1)
					time.Sleep(row.gap)
				}
				expect.Equal(t, "the source before", l.Take(t.Context(), key, 1).Source, jatah.SourceLocal)
				must(t, c.Limiter(3, "api").Pause(t.Context(), key, time.Minute))
				wantPaused(t, "afterwards", c, key, time.Minute)
				time.Sleep(time.Second) // a delta that the owner had not counted before the pause would extend it
				expect.InRange(t, "the wait", limittest.Peek(t, l, key).RetryAfter, 58900*time.Millisecond, 59*time.Second)
			})
		})
	}
}

func TestNothingButAResetShortensAPause(t *testing.T) {
	limit := largeBucket
	limit.Plans = map[string]jatah.Quota{
		"larger": {Rate: jatah.PerSecond(1000), Burst: 1e6},
		"slower": {Rate: jatah.PerMinute(1), Burst: 20_000},
	}
	awayFromTheOwner(t, limit, func(t *testing.T, c *testnode.Cluster, l *jatah.Limiter, key string) {
		l.Take(t.Context(), key, 4000)
		must(t, l.Pause(t.Context(), key, 2*time.Minute))
		c.Limiter(3, "api").Refund(t.Context(), key, 4000) // the estimate of the call that has got the 429
		wantPaused(t, "after a refund", c, key, 2*time.Minute)
		for name := range limit.Plans {
			must(t, l.Pause(t.Context(), name, 2*time.Minute))
			plan := limittest.Plan(t, l, name)
			expect.InRange(t, name+": a preview", limittest.Peek(t, plan, name).RetryAfter, 119*time.Second, 2*time.Minute)
			wantWait(t, name, plan, name, 2*time.Minute)
			plan.Refund(t.Context(), name, 1e6)
			wantWait(t, name+", after a refund", limittest.Plan(t, c.Limiter(3, "api"), name), name, 2*time.Minute)
		}
		limittest.SetOverride(t, c.Node(1), "api", jatah.Override{Key: key, Rate: jatah.PerSecond(1000), Burst: 1e6})
		wantPaused(t, "under an override", c, key, 2*time.Minute)

		began := time.Now()
		c.Stop(1)
		l.Refund(t.Context(), key, 1e6)
		wantPaused(t, "after a handoff", c, key, 2*time.Minute-time.Since(began))
	})
}

// A busy key of a lone node is decided without its record.
func TestARefundDoesNotShortenThePauseOfABusyKey(t *testing.T) {
	simulate(t, func(t *testing.T) {
		_, l := limittest.StartAlone(t, largeBucket)
		for i := range 200 {
			if l.Take(t.Context(), "k", 1); i == 100 {
				must(t, l.Pause(t.Context(), "k", 10*time.Second))
			}
			l.Refund(t.Context(), "k", 100)
		}
		wantWait(t, "afterwards", l, "k", 10*time.Second)
	})
}

func TestAPauseOutlastsItsOwner(t *testing.T) {
	for _, fallback := range scale.Rows(1, jatah.FallbackLocal, jatah.FallbackShare, jatah.FallbackWait) {
		limit := largeBucket
		limit.Fallback = fallback
		awayFromTheOwner(t, limit, func(t *testing.T, c *testnode.Cluster, l *jatah.Limiter, key string) {
			began := time.Now()
			must(t, c.Limiter(1, "api").Pause(t.Context(), key, time.Minute))
			c.PowerOff(1)
			for time.Since(began) < 10*time.Second {
				if d := l.Take(t.Context(), key, 1); d.OK {
					t.Fatalf("%v: a take has passed after %v: %v", fallback, time.Since(began), d)
				}
				time.Sleep(50 * time.Millisecond)
			}
			l.Refund(t.Context(), key, 4000)
			wantPaused(t, "at the next owner", c, key, time.Minute-time.Since(began))
		})
	}
}

func TestAPauseFailsIfItsBackupCannotGetIt(t *testing.T) {
	awayFromTheOwner(t, largeBucket, func(t *testing.T, c *testnode.Cluster, _ *jatah.Limiter, key string) {
		owner, backup := limittest.OwnersOf(c.Node(1), "api", key)
		c.Net.Cut(testnode.Addr(c.HostOf(owner)), testnode.Addr(c.HostOf(backup)))
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if err := c.Limiter(1, "api").Pause(ctx, key, time.Minute); err == nil {
			t.Error("the pause is confirmed, although a crash would lose it")
		}
	})
}

func TestAPauseWaitsForTheNextOwner(t *testing.T) {
	awayFromTheOwner(t, largeBucket, func(t *testing.T, c *testnode.Cluster, l *jatah.Limiter, key string) {
		c.PowerOff(1)
		must(t, l.Pause(t.Context(), key, time.Minute))
		wantPaused(t, "afterwards", c, key, time.Minute)
	})
}

func TestANodeThatIsCutOffKeepsAPause(t *testing.T) {
	awayFromTheOwner(t, largeBucket, func(t *testing.T, c *testnode.Cluster, _ *jatah.Limiter, key string) {
		_, backup := limittest.OwnersOf(c.Node(1), "api", key)
		bystander := 2 + 3 - c.HostOf(backup)
		must(t, c.Limiter(1, "api").Pause(t.Context(), key, time.Minute))
		c.Isolate(bystander)
		for range 20 {
			if d := c.Take(bystander, "api", key, 1); d.OK {
				t.Fatalf("a take has passed: %v", d)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestAPauseOutlastsARestartWithState(t *testing.T) {
	simulate(t, func(t *testing.T) {
		cfg := testnode.Config{Node: "n1", StateDir: t.TempDir()}
		node := testnode.Start(t, cfg, largeBucket)
		must(t, limittest.Resolve(node, "api").Pause(t.Context(), "k", time.Hour))
		must(t, node.Close())
		time.Sleep(10 * time.Minute)
		l := limittest.Resolve(testnode.Start(t, cfg, largeBucket), "api")
		l.Refund(t.Context(), "k", 5000)
		wantWait(t, "after the restart", l, "k", 50*time.Minute)
	})
}

func TestAResetLiftsAPause(t *testing.T) {
	awayFromTheOwner(t, evenlyPaced, func(t *testing.T, c *testnode.Cluster, l *jatah.Limiter, key string) {
		must(t, l.Pause(t.Context(), key, time.Hour))
		until := time.Now().Add(time.Hour).UTC().Format("15:04")
		if text := strings.Join(explainOne(t, c.Node(3), key).Text, " "); !strings.Contains(text, "paused until "+until) {
			t.Errorf("explain says %q, want the end of the pause", text)
		}
		began := time.Now()
		time.AfterFunc(5*time.Second, func() { expect.Is(t, "Reset", c.Limiter(3, "api").Reset(t.Context(), key), nil) })
		limittest.WantOK(t, "Wait", l.Wait(t.Context(), key, 1))
		expect.InRange(t, "the wait", time.Since(began), 5*time.Second, 6*time.Second)
		must(t, l.Pause(t.Context(), key, 4*time.Second))
		wantPaused(t, "a new pause", c, key, 4*time.Second)
	})
}

func TestAPauseOutlastsASecondRateWithoutUsingItUp(t *testing.T) {
	simulate(t, func(t *testing.T) {
		node, l := limittest.StartAlone(t, evenlyPaced)
		must(t, l.Pause(t.Context(), "k", time.Minute))
		limittest.SetLimits(t, node, jatah.Limit{Name: "api", Rates: []jatah.Rate{jatah.PerSecond(50), jatah.PerDay(1e6)}})
		wantWait(t, "under two rates", l, "k", time.Minute)
		time.Sleep(time.Minute + time.Second)
		expect.Equal(t, "tokens a second after the pause", limittest.Drain(l, "k"), 50)
	})
}

func TestAPauseDelaysAQueue(t *testing.T) {
	simulate(t, func(t *testing.T) {
		_, l := limittest.StartAlone(t,
			jatah.Limit{Name: "api", Algorithm: jatah.LeakyBucket, Rate: jatah.PerSecond(1), Queue: 100})
		must(t, l.Pause(t.Context(), "k", time.Minute))
		for i := range time.Duration(2) {
			expect.Equal(t, "Delay", l.Take(t.Context(), "k", 1).Delay, time.Minute+i*time.Second)
		}
	})
}

func TestAPauseLeavesOverridesAlone(t *testing.T) {
	awayFromTheOwner(t, evenlyPaced, func(t *testing.T, c *testnode.Cluster, l *jatah.Limiter, key string) {
		block := jatah.Override{Key: key, Block: true, Note: "INC-42", Until: time.Now().Add(time.Hour)}
		limittest.SetOverride(t, c.Node(1), "api", block)
		must(t, l.Pause(t.Context(), key, 2*time.Hour))
		must(t, l.Pause(t.Context(), "other", time.Hour))
		if list := c.Node(3).Overrides("api"); len(list) != 1 || list[0].Note != block.Note {
			t.Errorf("the overrides are %v, want only the block", list)
		}
		must(t, c.Node(1).RemoveOverride(t.Context(), "api", block))
		wantPaused(t, "without the block", c, key, 2*time.Hour)
	})
}

func TestAPauseThatWouldDoHarmIsRejectedLoggedAndCounted(t *testing.T) {
	for name, limit := range map[string]jatah.Limit{
		"window":  {Algorithm: jatah.FixedWindow, Rate: jatah.PerMinute(5)},
		"rates":   {Rates: []jatah.Rate{jatah.PerSecond(5), jatah.PerMinute(100)}},
		"permits": {Algorithm: jatah.Concurrency, Max: 5},
		"split":   {Rate: jatah.PerSecond(300), Mode: jatah.Split},
		"slow":    {Rate: jatah.PerDay(10_000)},
	} {
		simulateCase(t, name, func(t *testing.T) {
			var log testlog.Log
			limit.Name = "api"
			node := testnode.Start(t, testnode.Config{Logger: log.Logger()}, limit)
			for range 3 {
				expect.Is(t, "Pause", limittest.Resolve(node, "api").Pause(t.Context(), "k", time.Minute), jatah.ErrInvalid)
			}
			expect.Equal(t, "warnings", log.CountErrors(slog.LevelWarn, jatah.ErrInvalid), 1)
			expect.Equal(t, "failures", testnode.Internal(node).Parts().Engine.Stats().FailedKeyPauses, 3)
		})
	}
}

func TestAPauseUsesUpNoSlowQuota(t *testing.T) {
	limit := evenlyPaced
	limit.Plans = map[string]jatah.Quota{
		"daily": {Rate: jatah.PerDay(10_000)}, "even": {Rate: jatah.PerDay(10_000), Burst: 1},
	}
	awayFromTheOwner(t, limit, func(t *testing.T, _ *testnode.Cluster, l *jatah.Limiter, key string) {
		daily := limittest.Plan(t, l, "daily")
		expect.Is(t, "under the plan", daily.Pause(t.Context(), key, time.Minute), jatah.ErrInvalid)
		daily.Take(t.Context(), key, 100)
		expect.Is(t, "if only the owner knows the plan", l.Pause(t.Context(), key, time.Minute), jatah.ErrInvalid)
		limittest.WantLeft(t, daily, key, 9900)
		expect.Is(t, "with a small burst", limittest.Plan(t, l, "even").Pause(t.Context(), "other", time.Minute), nil)
	})
}
