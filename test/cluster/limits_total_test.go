package cluster_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

// Each instance gets too few requests to take the key for a flood, but together they send five times the limit.
func TestAConstantKeyIsDividedInAnOutage(t *testing.T) {
	scale.SkipIfSmall(t)
	withFleet(t, testnode.Config{}, func(t *testing.T, f *fleet) {
		key := middleware.Constant("backend").And(middleware.Constant("all"))
		var sites []http.Handler
		for _, in := range f.deploy(5, jatah.Limit{Name: "api", Rate: jatah.PerMinute(60)}) {
			sites = append(sites, middleware.Limit(in.Limiter, key)(http.NotFoundHandler()))
		}
		time.Sleep(4 * time.Second)
		f.crashServers()
		time.Sleep(5 * time.Second)
		passed := countPassed(300, time.Minute, func(i int) bool {
			w := httptest.NewRecorder()
			sites[i%len(sites)].ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
			return w.Code == http.StatusNotFound
		})
		expect.InRange(t, "requests in a minute", passed, 110, 125)
	})
}
