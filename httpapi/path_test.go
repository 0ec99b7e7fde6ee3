package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/middleware"
)

const dearest = 500

func pricedLimit() jatah.Limit {
	l := perMinute("api", 1, 1000)
	l.Costs = map[string]int64{"/export": 100, "/search/*": 5, "/free/*": 0, "/backup": dearest}
	return l
}

// pricesOf sends the paths in one batch, each with a key of its own.
func (a *api) pricesOf(limit string, paths ...string) (prices []int64) {
	a.t.Helper()
	var takes []map[string]string
	for i, path := range paths {
		takes = append(takes, map[string]string{"limit": limit, "key": strconv.Itoa(i), "path": path})
	}
	body, _ := json.Marshal(map[string]any{"takes": takes})
	type result struct {
		Cost  int64
		Error any
	}
	for i, r := range bodyAs[struct{ Results []result }](a.t, a.call("POST", "/v1/batch", string(body)), 200).Results {
		if r.Error != nil {
			a.t.Errorf("path %.80q: got %v, want a decision", paths[i], r.Error)
		}
		prices = append(prices, r.Cost)
	}
	return prices
}

func TestAPathCostsItsDearestReading(t *testing.T) {
	for want, paths := range map[int64][]string{
		0: {"/free/a", "/free/a.json", "/free/" + strings.Repeat("a", 2042)},
		1: {"/", "/other", "/exports", "*", "/%ff%00"},
		5: {"/search/shoes", "/SEARCH/shoes", "/search/../free/a"},
		100: {
			"/export", "/EXPORT", "/export/", "/free/../export", "/export.csv", "/%65xport", "/free/%2e%2e/export",
			"/free/..%2Fexport", `/free/..\export`, "//export", "//host/export", "/export;a=b", "http://host/export",
		},
		dearest: {
			"", "export", "a:b", "/free/%", "/free/%zz", "/free/\x00", "/free/a#b", "/free/a?b",
			"/free/" + strings.Repeat("a", 2043), `//free/a;b/../%5C%2F` + strings.Repeat("a", 300),
		},
	} {
		a := newAPI(t, Config{}, pricedLimit(), perMinute("plain", 1, 1000))
		for i, got := range a.pricesOf("api", paths...) {
			expect.Equal(t, fmt.Sprintf("cost of %.80q", paths[i]), got, want)
		}
		for i, got := range a.pricesOf("plain", paths...) {
			expect.Equal(t, fmt.Sprintf("cost of %.80q without costs", paths[i]), got, 1)
		}
	}
}

// All paths of three pieces cost the same here as in the embedded middleware.
func TestAPathCostsWhatTheMiddlewareCharges(t *testing.T) {
	pieces := []string{"/export", "/free", "/Search", "/..", "/", "%2F..", `\..`, ";x", ".json"}
	var paths []string
	for _, first := range pieces[:5] {
		for _, second := range pieces {
			for _, third := range pieces {
				paths = append(paths, first+second+third)
			}
		}
	}
	a := newAPI(t, Config{}, pricedLimit())
	limiter, _ := a.node.Lookup("api")
	embedded := middleware.Limit(limiter, middleware.ByIP)(http.NotFoundHandler())
	for i, got := range a.pricesOf("api", paths...) {
		r := httptest.NewRequest("GET", paths[i], nil)
		r.RemoteAddr = fmt.Sprintf("192.0.%d.%d:1", i/256, i%256)
		w := httptest.NewRecorder()
		embedded.ServeHTTP(w, r)
		expect.Equal(t, "remaining after "+paths[i], fmt.Sprint(1000-got), w.Header().Get("X-RateLimit-Remaining"))
	}
}

func TestAPathStandsForTheCostOfATake(t *testing.T) {
	a := newAPI(t, Config{}, pricedLimit())
	const take = `{"limit":"api","key":"u",`
	a.want(200, "POST /v1/take", take+`"path":"/EXPORT"}`, `"cost":100,"remaining":900,`)
	a.want(200, "POST /v1/take", take+`"cost":900}`, `"remaining":0,`)
	a.want(200, "POST /v1/take", take+`"path":"/free/a"}`, `"cost":0,"remaining":0,`)
	a.want(429, "POST /v1/take", take+`"path":"/\ud800"}`, `"cost":1,`)
	for _, bad := range []string{`"path":"/a","cost":1}`, `"route":"/a","path":"/a"}`, `"path":5}`} {
		a.want(400, "POST /v1/take", take+bad, `"field":"path"`)
	}
}
