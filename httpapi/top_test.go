package httpapi

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func (a *api) top(query string) (b bodies.Top) {
	a.t.Helper()
	w := a.want(200, "GET /v1/top"+query, "", `"missing":[]`)
	testhttp.WantHeaders(a.t, query, w, "Content-Type", "application/json", "Cache-Control", "no-store")
	return bodyAs[bodies.Top](a.t, w, 200)
}

func TestTop(t *testing.T) {
	a := newAPI(t, Config{}, perMinute("api", 1, 10), perMinute("other", 1, 10))
	for i := range 12 {
		a.take(fmt.Sprintf(`{"limit":"api","key":["org","u%d"],"cost":%d}`, i, 1+i%8))
		a.take(`{"limit":"api","key":"<b>\u001b\"","cost":5}`)
	}
	for query, want := range map[string][]int{
		"?limit=api": {10}, "": {10, 0}, "?limit=&n=3": {3, 0}, "?n=100&limit=api": {13},
	} {
		var got []int
		for _, l := range a.top(query).Limits {
			got = append(got, len(l.Used))
		}
		expect.Equal(t, "keys of each limit in top"+query, got, want)
	}
	a.want(200, "GET /v1/top", "", `"used":[]`, `"answered":["`+a.node.Name()+`"]`)
	l := a.top("?limit=api").Limits[0]
	if l.SpanMS < 1000 || l.SpanMS > 60_000 {
		t.Errorf("span = %d ms, want 1 to 60 s", l.SpanMS)
	}
	expect.Equal(t, "sample", l.Sample, 1)
	expect.Equal(t, "denied keys", l.Denied, l.Used[:1])
	expect.Equal(t, "a positive rate", l.Used[0].UsedRate > 0, true)
	for i, want := range []string{`"<b>\x1b\"": 10 used, 10 denied`, `["org" "u7"]: 8 used, 0 denied`} {
		k := l.Used[i]
		expect.Equal(t, "top key", fmt.Sprintf("%q: %v used, %v denied", k.Key, k.Used, k.Denied), want)
	}
}

// Programs that embed a node may pass keys that are not text.
func TestTopOfOddKeys(t *testing.T) {
	a := newAPI(t, Config{}, perMinute("api", 1, 10))
	l, _ := a.node.Lookup("api")
	l.Take(t.Context(), "\xff\x00", 1)
	a.want(200, "GET /v1/top?limit=api", "", `"key":"`+"\ufffd"+`\u0000"`)
}

// With the option set, every call logs its denials.
func TestDenialsAreLogged(t *testing.T) {
	for _, on := range []bool{true, false} {
		for _, call := range []struct{ path, body, limit, key string }{
			{"/v1/take", `{"limit":"api","key":["a","b"],"cost":11}`, "api", "[a b]"},
			{"/v1/take", `{"limit":"2/min","key":"x","cost":11}`, "2/min", "x"},
			{"/v1/take-all", `{"takes":[{"limit":"api","key":"x","cost":11},{"limit":"other","key":"y"}]}`, "api", "x"},
			{"/v1/batch", `{"takes":[{"limit":"other","key":"y"},{"limit":"api","key":"x","cost":11}]}`, "api", "x"},
			{"/v1/acquire", `{"limit":"jobs","key":"x"}`, "jobs", "x"},
		} {
			t.Run(fmt.Sprint(call.path, on), func(t *testing.T) {
				var log testlog.Log
				node := testnode.Start(t, testnode.Config{LogDenials: on, Logger: log.Logger()},
					perMinute("api", 1, 10), perMinute("other", 1, 10),
					jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1})
				a := apiOf(t, node, Config{})
				a.acquire(`{"limit":"jobs","key":"x"}`)
				for range 3 {
					a.call("POST", call.path, call.body)
				}
				a.take(`{"limit":"other","key":"z"}`)
				expect.Is(t, "Close", a.node.Close(), nil)
				got, want := map[string]int64{}, map[string]int64{}
				for _, r := range log.Find(slog.LevelInfo, "requests") { // a minute may have ended between two calls
					got[fmt.Sprintln(r.Attrs["limit"], r.Attrs["key"])] += r.Attrs["requests"].(int64)
				}
				if on {
					want[fmt.Sprintln(call.limit, call.key)] = 3
				}
				expect.Equal(t, "logged denials", got, want)
			})
		}
	}
}
