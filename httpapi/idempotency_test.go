package httpapi

import (
	"fmt"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func sameAnswer(t *testing.T, a, b *httptest.ResponseRecorder) {
	t.Helper()
	expect.Equal(t, "status of the retry", b.Code, a.Code)
	expect.Equal(t, "headers of the retry", b.Header(), a.Header())
	expect.Equal(t, "body of the retry", b.Body.String(), a.Body.String())
}

func TestRetryWithinAMinuteHasTheSameAnswer(t *testing.T) {
	for _, call := range []string{"take", "refund", "charge"} {
		synctest.Test(t, func(t *testing.T) {
			a := newAPI(t, Config{}, perMinute("api", 10, 10))
			a.take(`{"limit":"api","key":"u","cost":5}`)
			send := func() *httptest.ResponseRecorder {
				return a.call("POST", "/v1/"+call, `{"limit":"api","key":"u","cost":2}`,
					"Idempotency-Key", `"8e03978e"`)
			}
			first := send()
			after := a.remaining("api", "u")
			sameAnswer(t, first, send())
			if got := a.remaining("api", "u"); got != after {
				t.Errorf("%s: the repeat changed remaining from %d to %d", call, after, got)
			}
			time.Sleep(59 * time.Second) // 9.8 tokens come back; the response stays
			sameAnswer(t, first, send())
			time.Sleep(7 * time.Second) // the end is rounded up
			if w := send(); w.Body.String() == first.Body.String() {
				t.Errorf("%s: after a minute still the old answer %s", call, w.Body)
			}
		})
	}
}

func TestRetryOfADenialIsDecidedAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perSecond("api", 1, 1))
		a.take(`{"limit":"api","key":"u"}`)
		const target, body = "/v1/take?deny_status=403", `{"limit":"api","key":"u"}`
		first := a.call("POST", target, body, "Idempotency-Key", "k")
		testhttp.Want(t, "the first attempt", first, 403)
		testhttp.WantHeaders(t, "the first attempt", first, "Retry-After", "1")
		time.Sleep(time.Second)
		again := a.call("POST", target, body, "Idempotency-Key", "k")
		testhttp.Want(t, "the retry", again, 200)
		sameAnswer(t, again, a.call("POST", target, body, "Idempotency-Key", "k"))
	})
}

func TestIdempotencyKeyOfAnotherRequestIsRejected(t *testing.T) {
	a := newAPI(t, Config{}, perMinute("api", 10, 10))
	a.take(`{"limit":"api","key":"u"}`, "Idempotency-Key", "k")
	for _, row := range [][2]string{
		{"/v1/take", `{"limit":"api","key":"u","cost":2}`},
		{"/v1/take", `{"limit":"api","key":"u","cost":0}`},
	} {
		w := a.call("POST", row[0], row[1], "Idempotency-Key", "k")
		wantProblem(t, w, 422, "idempotency-key-reused", "Idempotency-Key", "use a new key")
	}
	// A charge may carry the id of the request whose take it settles.
	testhttp.Want(t, "a charge",
		a.call("POST", "/v1/charge", `{"limit":"api","key":"u","cost":3}`, "Idempotency-Key", "k"), 200)
	expect.Equal(t, "remaining", a.remaining("api", "u"), 6)
}

func TestProblemsAreNotRemembered(t *testing.T) {
	a := newAPI(t, Config{}, perMinute("api", 10, 10))
	const body = `{"limit":"late","key":"u"}`
	wantProblem(t, a.take(body, "Idempotency-Key", "k"), 404, "unknown-limit", "limit", "late")
	testnode.Limit(t, a.node, perMinute("late", 1, 1))
	testhttp.Want(t, "once defined", a.take(body, "Idempotency-Key", "k"), 200)
}

func TestRetriesAtOnceAreChargedOnce(t *testing.T) {
	a := newAPI(t, Config{}, perMinute("api", 1, 100000))
	const each = 20
	ids := scale.Pick(5, 50)
	answers := make([][each]*httptest.ResponseRecorder, ids)
	var all sync.WaitGroup
	for id := range ids {
		for i := range each {
			all.Go(func() {
				answers[id][i] = a.take(fmt.Sprintf(`{"limit":"api","key":"u%d","cost":1000}`, id),
					"Idempotency-Key", fmt.Sprint(id))
			})
		}
	}
	all.Wait()
	for id := range answers {
		for _, w := range answers[id][1:] {
			sameAnswer(t, answers[id][0], w)
		}
		if got := a.remaining("api", fmt.Sprintf("u%d", id)); got < 99000 || got > 99010 { // it gains a token a minute
			t.Errorf("key %d: remaining %d", id, got)
		}
	}
}

func TestIdempotencyKeysBelongToTheirToken(t *testing.T) {
	cfg := Config{Access: Access{Tokens: tokensFor(t)}}
	a := newAPI(t, cfg, jatah.Limit{Name: "api", Rate: jatah.Per(100, 300*24*time.Hour)})
	take := func(token, id, key string, remaining int) {
		t.Helper()
		w := a.take(`{"limit":"api","key":"`+key+`"}`, tokenHeader, token, "Idempotency-Key", id)
		if got := w.Header().Get("X-RateLimit-Remaining"); got != fmt.Sprint(remaining) {
			t.Errorf("%s, %s: %d %s; want %d left", token, id, w.Code, w.Body, remaining)
		}
	}
	take(takeToken, "same", "u", 99)
	take(adminToken, "same", "u", 98) // pays for itself
	take(someToken, "same", "v", 99)  // is no conflict
	for i := range 50 {
		take(adminToken, fmt.Sprint(i), "flood", 99-i)
	}
	take(takeToken, "same", "u", 99) // has survived the flood
}

func TestKeysOfOneParentMayShareAnIdempotencyKey(t *testing.T) {
	for call, change := range map[string]int64{"take": -2, "charge": -2, "refund": 2} {
		synctest.Test(t, func(t *testing.T) {
			child := perMinute("api", 10, 10)
			child.Parent = "all"
			a := newAPI(t, Config{}, perMinute("all", 100, 100), child)
			for _, key := range []string{"u", "v"} {
				a.take(fmt.Sprintf(`{"limit":"api","key":%q,"cost":5}`, key))
			}
			for _, key := range []string{"u", "v", "u", "v"} {
				body := fmt.Sprintf(`{"limit":"api","key":%q,"cost":2}`, key)
				w := a.call("POST", "/v1/"+call, body, "Idempotency-Key", "k")
				if got := a.remaining("api", key); w.Code != 200 || got != 5+change {
					t.Errorf("%s of %s: status %d and %d left, want 200 and %d", call, key, w.Code, got, 5+change)
				}
			}
			if got := a.remaining("all", "all"); got != 90+2*change {
				t.Errorf("%s: the parent has %d left, want %d", call, got, 90+2*change)
			}
		})
	}
}
