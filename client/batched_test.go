package client_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// These tests cover the batches of refunds, charges and peeks.

func peek1(ctx context.Context, c *client.Client) client.Decision {
	state, err := c.Limiter("api").Peek(ctx, key("u1"))
	return client.Decision{OK: err == nil, Err: err, Remaining: state.Remaining}
}

var batchable = map[string]decider{"charge": charge1, "refund": refund1, "peek": peek1}

// effects has the tokens that each call adds.
var effects = map[string]int64{"charge": -1, "refund": 1}

// halfUsed is a node at which the key u1 has 500 tokens.
func halfUsed(t *testing.T) *jatah.Node {
	n := node(t)
	n.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(1), Burst: 1000}).Take(t.Context(), "u1", 500)
	return n
}

func remainingAt(t *testing.T, n *jatah.Node) int64 {
	return peek1(t.Context(), clientOf(t, client.Config{}, api(n))).Remaining
}

// atOnce makes n concurrent calls, and returns how many have succeeded.
func atOnce(t *testing.T, n int, call decider, c *client.Client) int64 {
	var callers sync.WaitGroup
	var succeeded atomic.Int64
	for range n {
		callers.Go(func() {
			if call(t.Context(), c).OK {
				succeeded.Add(1)
			}
		})
	}
	callers.Wait()
	return succeeded.Load()
}

// forBatches passes the batches to one handler, and all other requests to another.
func forBatches(batches http.HandlerFunc, others http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/batch" {
			batches(w, r)
		} else {
			others.ServeHTTP(w, r)
		}
	}
}

func TestConcurrentCallsShareBatches(t *testing.T) {
	for name, call := range batchable {
		synctest.Test(t, func(t *testing.T) {
			n := halfUsed(t)
			h := api(n)
			var requests atomic.Int64
			c := clientOf(t, client.Config{}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				requests.Add(1)
				time.Sleep(ms)
				h.ServeHTTP(w, r)
			}))
			wantAllowed(t, name, call(t.Context(), c), 500+effects[name])
			expect.Equal(t, name+": successes", atOnce(t, 100, call, c), 100)
			expect.InRange(t, name+": requests", requests.Load(), 2, 12)
			wantAllowed(t, name, call(t.Context(), c), 500+102*effects[name])
		})
	}
}

func TestABatchedCorrectionWhoseResponseIsLostIsNotSentAgain(t *testing.T) {
	for loss, lose := range map[string]http.HandlerFunc{
		"closed":      func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"timeout":     unresponsive,
		"proxy's 503": says(503, "upstream reset"),
		"no results":  says(200, "{}"),
		"unavailable": says(200, `{"results":[{"error":{"type":"urn:jatah:problem:unavailable","status":503}}]}`),
	} {
		for name, call := range corrections {
			synctest.Test(t, func(t *testing.T) {
				n := halfUsed(t)
				c := clientOf(t, client.Config{}, forBatches(func(w http.ResponseWriter, r *http.Request) {
					api(n).ServeHTTP(httptest.NewRecorder(), r)
					lose(w, r)
				}, api(n)))
				wantError(t, name, call(t.Context(), c).Err, nil)
				wantError(t, name+", "+loss, call(t.Context(), c).Err, client.ErrUncertain)
				time.Sleep(15 * time.Second)
				expect.Equal(t, name+", "+loss, remainingAt(t, n), 500+2*effects[name])
			})
		}
	}
}

// The node stops offering batches, as when the token loses its role take.
func TestAfterARejectedBatchEachCallGoesByItself(t *testing.T) {
	for name, call := range batchable {
		synctest.Test(t, func(t *testing.T) {
			n := halfUsed(t)
			h := api(n)
			var offered atomic.Bool
			var batches atomic.Int64
			c := clientOf(t, client.Config{}, forBatches(func(w http.ResponseWriter, r *http.Request) {
				batches.Add(1)
				problem(400, "bad-field")(w, r)
			}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				answer := httptest.NewRecorder()
				h.ServeHTTP(answer, r)
				if !offered.Swap(true) {
					w.Header().Set("Jatah-Batched", "true")
				}
				w.Write(answer.Body.Bytes())
			})))
			for i := range int64(5) {
				wantAllowed(t, name, call(t.Context(), c), 500+(i+1)*effects[name])
			}
			expect.Equal(t, name+": batches", batches.Load(), 1)
		})
	}
}

func TestPeeksNeedTheRoleReadAndNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		secret := strings.Repeat("s", 32)
		h := httpapi.New(halfUsed(t), httpapi.Config{Logger: slog.New(slog.DiscardHandler)})
		c := clientOf(t, client.Config{Token: secret}, h)
		for _, step := range []struct {
			roles httpapi.Role
			want  error
		}{{httpapi.RoleRead, nil}, {httpapi.RoleRead | httpapi.RoleTake, nil}, {httpapi.RoleTake, client.ErrForbidden}} {
			tokens, err := httpapi.NewTokens(httpapi.Token{Name: "app", Secret: secret, Roles: step.roles})
			expect.Equal(t, "error", err, nil)
			h.SetAccess(httpapi.Access{Tokens: tokens})
			for range 3 {
				wantError(t, "peek", peek1(t.Context(), c).Err, step.want)
			}
			if step.want == nil {
				expect.Equal(t, "rejections", h.Rejections()["forbidden"], 0)
			}
		}
	})
}

// A stalled node holds the batches of charges for ten timeouts. The client leaves that node after one.
func TestLaterChargesDoNotWaitForAStalledNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, h := newNetwork(t), api(halfUsed(t))
		l.serve("n1", forBatches(func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			unresponsive(w, r)
		}, h))
		l.serve("n2", h)
		c := l.client(client.Config{}, "n1", "n2")
		wantAllowed(t, "the first charge", charge1(t.Context(), c), 499)
		var stalled sync.WaitGroup
		defer stalled.Wait()
		for range 4 { // the node holds the first, and the others leave the queue for requests of their own
			stalled.Go(func() { charge1(t.Context(), c) })
			synctest.Wait()
		}
		wantError(t, "a take", take1(t.Context(), c).Err, client.ErrUncertain)
		began := time.Now()
		wantAllowed(t, "a later charge", charge1(t.Context(), c), 495)
		expect.InRange(t, "its time", time.Since(began), 0, 50*ms)
	})
}
