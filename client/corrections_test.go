package client_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func charge1(ctx context.Context, c *client.Client) client.Decision {
	return c.Limiter("api").Charge(ctx, key("u1"), 1)
}

func refund1(ctx context.Context, c *client.Client) client.Decision {
	return c.Limiter("api").Refund(ctx, key("u1"), 1)
}

// A decider makes a call that counts each time that a node receives it.
type decider func(context.Context, *client.Client) client.Decision

var corrections = map[string]decider{"charge": charge1, "refund": refund1}

func TestRefundTakeCreditsNoLaterWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := jatah.Limit{Name: "api", Rate: jatah.PerMinute(100), Algorithm: jatah.FixedWindow}
		l := clientOfNode(t, client.Config{}, limit).Limiter("api")
		old, oldAt := l.Take(t.Context(), key("u1"), 40), time.Now()
		time.Sleep(time.Minute + time.Second)
		recent := l.Take(t.Context(), key("u1"), 50)
		wantAllowed(t, "refund of the last window", l.RefundTake(t.Context(), key("u1"), 30, old, oldAt), 50)
		wantAllowed(t, "refund of this window", l.RefundTake(t.Context(), key("u1"), 30, recent, time.Now()), 80)
	})
}

// The clock of a bubble starts at midnight.
func TestRefundTakeWorksAtTheFirstInstantOfAWindowAndAtAnyAgeOfABucket(t *testing.T) {
	for algorithm, age := range map[jatah.Algorithm]time.Duration{jatah.FixedWindow: 0, jatah.TokenBucket: time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			limit := jatah.Limit{Name: "api", Rate: jatah.PerMinute(100), Algorithm: algorithm}
			l := clientOfNode(t, client.Config{}, limit).Limiter("api")
			taken, at := l.Take(t.Context(), key("u1"), 40), time.Now()
			time.Sleep(age)
			left := l.Take(t.Context(), key("u1"), 50).Remaining
			wantAllowed(t, "refund after "+age.String(), l.RefundTake(t.Context(), key("u1"), 30, taken, at), left+30)
		})
	}
}

func TestRefundTakeOfAFailedTakeAsksNoNode(t *testing.T) {
	s := scripted(yes)
	l := clientOver(t, direct(s.ServeHTTP)).Limiter("api")
	d := l.RefundTake(t.Context(), key("u1"), 1, client.Decision{Err: client.ErrUncertain}, time.Now())
	expect.Equal(t, "OK", d.OK && d.Err == nil, true)
	expect.Equal(t, "requests", len(s.requests()), 0)
}

// The node applies each call, but the client does not get the response. The connection has been used before, because
// net/http repeats some requests by itself on such a connection.
func TestACallWhoseResponseIsLostIsNotSentAgain(t *testing.T) {
	losses := map[string]http.HandlerFunc{
		"closed":      func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"cut off":     cut,
		"timeout":     unresponsive,
		"gateway":     says(504, ""),
		"unavailable": problem(503, "unavailable", "Retry-After", "1"),
	}
	takeAll := func(ctx context.Context, c *client.Client) client.Decision {
		return c.TakeAll(ctx, []client.Request{{Limiter: c.Limiter("api"), Key: key("u1"), Cost: 1}}).Decisions[0]
	}
	for _, c := range []struct {
		name      string
		call      decider
		remaining int64
	}{{"take", take1, 89}, {"take-all", takeAll, 89}, {"charge", charge1, 89}, {"refund", refund1, 91}} {
		for loss, lose := range losses {
			t.Run(c.name+"/"+loss, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l, h := newNetwork(t), api(node(t, perMinute("api", 1, 100)))
					var requests atomic.Int64
					losesTheSecond := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						if requests.Add(1) != 2 {
							h.ServeHTTP(w, r)
							return
						}
						h.ServeHTTP(httptest.NewRecorder(), r)
						lose(w, r)
					})
					l.serve("n1", losesTheSecond)
					l.serve("n2", losesTheSecond)
					cl := l.client(client.Config{}, "n1", "n2")
					wantAllowed(t, "the first take", cl.Limiter("api").Take(t.Context(), key("u1"), 10), 90)

					wantError(t, c.name, c.call(t.Context(), cl).Err, client.ErrUncertain)
					time.Sleep(15 * time.Second) // for a repetition in the background
					expect.Equal(t, "requests", requests.Load(), 2)
					expect.Equal(t, "remaining", peek(t, cl.Limiter("api"), key("u1")).Remaining, c.remaining)
				})
			})
		}
	}
}

// Envoy responds with 503 when a node resets the connection, which the node may do after it has applied the call.
func TestACorrectionIsNotSentAgainAfterTheErrorPageOfAProxy(t *testing.T) {
	for name, call := range corrections {
		synctest.Test(t, func(t *testing.T) {
			s := scripted(says(503, "upstream reset"), yes)
			wantError(t, name, call(t.Context(), clientOf(t, client.Config{}, s)).Err, client.ErrUncertain)
			expect.Equal(t, "requests", len(s.requests()), 1)
		})
	}
}

func TestACorrectionThatWasNotAppliedGoesToAnotherNode(t *testing.T) {
	for failure, first := range map[string]http.Handler{
		"refused":           nil,
		"not ready":         problem(503, "not-ready"),
		"crosses the close": problem(408, "not-ready"),
		"no owner":          says(503, `{"type":"urn:jatah:problem:unavailable","reason":"no-owner"}`),
	} {
		for name, call := range corrections {
			t.Run(name+"/"+failure, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l, second := newNetwork(t), scripted(yes)
					if first != nil {
						l.serve("n1", first)
					}
					l.serve("n2", second)
					wantAllowed(t, name, call(t.Context(), l.client(client.Config{}, "n1", "n2")), 19)
					expect.Equal(t, "requests of n2", len(second.requests()), 1)
				})
			})
		}
	}
}

// A correction that a node has received cannot be repeated, so giving up before its timeout would gain nothing.
func TestACorrectionWaitsTenTimeoutsForItsResponse(t *testing.T) {
	for name, call := range corrections {
		synctest.Test(t, func(t *testing.T) {
			late := func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(9 * time.Second)
				yes(w, r)
			}
			s := scripted(late, unresponsive)
			c := clientOf(t, client.Config{}, s)
			wantAllowed(t, name, call(t.Context(), c), 19)
			begin := time.Now()
			wantError(t, name, call(t.Context(), c).Err, client.ErrUncertain)
			expect.Equal(t, "time to fail", time.Since(begin), 10*time.Second)
			expect.Equal(t, "requests", len(s.requests()), 2)
		})
	}
}

func TestACorrectionWaitsOneTimeoutForAConnection(t *testing.T) {
	for name, call := range corrections {
		synctest.Test(t, func(t *testing.T) {
			l := newNetwork(t)
			l.serve("n2", yes)
			l.pool.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
				if addr == "n1:80" {
					<-t.Context().Done()
				}
				return l.dial(ctx, network, addr)
			}
			begin := time.Now()
			wantAllowed(t, name, call(t.Context(), l.client(client.Config{}, "n1", "n2")), 19)
			expect.Equal(t, "time to succeed", time.Since(begin), time.Second)
		})
	}
}
