package httpapi

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

// acquire returns the id of a permit, and checks some pieces of the response.
func (a *api) acquire(body string, pieces ...string) string {
	a.t.Helper()
	return bodyAs[struct{ Permit string }](a.t, a.want(200, "POST /v1/acquire", body, pieces...), 200).Permit
}

func TestPermitsOverHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 2, TTL: 30 * time.Second},
			perSecond("api", 1, 1))
		const ask = `{"limit":"jobs","key":["t","k"]}`
		one := a.acquire(ask, `"allowed":true`, `"expires_in_ms":30000}`, `"remaining":1,`)
		two := a.acquire(`{"ttl_ms":5000,"limit":"jobs","key":["t","k"]}`, `"expires_in_ms":5000}`, `"remaining":0,`)
		w := a.want(429, "POST /v1/acquire", ask)
		testhttp.WantHeaders(t, "a third of two", w, "Retry-After", "1")
		if body := w.Body.String(); strings.Contains(body, "permit") || strings.Contains(body, `"retry_after_ms":null`) {
			t.Errorf("a third of two: got %s, want a wait and no permit", body)
		}
		a.want(200, "POST /v1/acquire?deny_status=200", ask, `"allowed":false`)
		time.Sleep(4 * time.Second)
		renewed := a.acquire(`{"limit":"jobs","key":["t","k"],"permit":"`+two+`","ttl_ms":10000}`, `"expires_in_ms":10000}`)
		expect.Equal(t, "renewed permit", renewed, two)
		time.Sleep(9 * time.Second)
		release := func(permit string) *httptest.ResponseRecorder {
			return a.call("POST", "/v1/release", `{"limit":"jobs","key":["t","k"],"permit":"`+permit+`"}`)
		}
		wantJSON(t, "release", release(two), 200, `{"released":true}`)
		wantProblem(t, release(two), 404, "unknown-permit", "permit", "released")
		time.Sleep(20 * time.Second)
		wantProblem(t, release(one), 404, "unknown-permit", "permit", "expired")
		wantProblem(t, a.call("POST", "/v1/acquire", `{"limit":"jobs","key":["t","k"],"permit":"`+one+`"}`), 404,
			"unknown-permit", "permit", "expired")
		a.acquire(ask)
		a.want(200, "GET /v1/peek?limit=jobs&key=t&key=k", "", `"held":1`, `"remaining":1`)
		a.want(200, "GET /v1/limits/jobs", "", `"max":2`, `"ttl":"30s"`)
	})
}

func TestBadRequestsForPermits(t *testing.T) {
	a := newAPI(t, Config{}, jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1, TTL: 30 * time.Second},
		perSecond("api", 1, 1))
	for _, c := range []struct {
		path, body        string
		status            int
		slug, field, says string
	}{
		{"acquire", ``, 400, "bad-body", "", "empty"},
		{"acquire", `[]`, 400, "bad-body", "", "JSON object"},
		{"acquire", `{"limit":"jobs","key":"k"`, 400, "bad-body", "", ""},
		{"acquire", `{"key":"k"}`, 400, "bad-field", "limit", "missing"},
		{"acquire", `{"limit":"jobs"}`, 400, "bad-field", "key", "missing"},
		{"acquire", `{"limit":"jobs","limit":"jobs","key":"k"}`, 400, "bad-field", "limit", "twice"},
		{"acquire", `{"limit":"jobs","key":"k","cost":1}`, 400, "bad-field", "cost", "ttl_ms and permit"},
		{"acquire", `{"limit":"jobs","key":"k","ttl_ms":"5"}`, 400, "bad-field", "ttl_ms", "whole number"},
		{"acquire", `{"limit":"jobs","key":"k","ttl_ms":0}`, 400, "bad-field", "ttl_ms", "at least 1"},
		{"acquire", `{"limit":"jobs","key":"k","ttl_ms":30001}`, 400, "bad-field", "ttl_ms", "at most the ttl"},
		{"acquire", `{"limit":"jobs","key":"k","ttl_ms":5,"ttl_ms":5}`, 400, "bad-field", "ttl_ms", "twice"},
		{"acquire", `{"limit":"jobs","key":"k","permit":7}`, 400, "bad-field", "permit", "string"},
		{"acquire", `{"limit":"jobs","key":""}`, 400, "bad-field", "key", "empty"},
		{"acquire", `{"limit":"api","key":"k"}`, 400, "bad-field", "limit", "/v1/take"},
		{"acquire", `{"limit":"none","key":"k"}`, 404, "unknown-limit", "limit", "none"},
		{"take", `{"limit":"jobs","key":"k"}`, 400, "bad-field", "limit", "/v1/acquire"},
		{"refund", `{"limit":"jobs","key":"k"}`, 400, "bad-field", "limit", "/v1/acquire"},
		{"release", `{"limit":"jobs","key":"k"}`, 400, "bad-field", "permit", "missing"},
		{"release", `{"limit":"jobs","key":"k","permit":"p","ttl_ms":5}`, 400, "bad-field", "ttl_ms",
			"limit, key and permit"},
		{"release", `{"limit":"jobs","key":"k","permit":"abc@nobody"}`, 404, "unknown-permit", "permit", ""},
	} {
		w := a.call("POST", "/v1/"+c.path, c.body)
		if wantProblem(t, w, c.status, c.slug, c.field, c.says); t.Failed() {
			t.Fatalf("the request was %s %s", c.path, c.body)
		}
	}
	// A client that has hung up gets no permit, because it could not release the permit.
	r := httptest.NewRequest("POST", "/v1/acquire", strings.NewReader(`{"limit":"jobs","key":"k"}`))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	a.h.ServeHTTP(httptest.NewRecorder(), r.WithContext(ctx))
	a.acquire(`{"limit":"jobs","key":"k"}`)
}
