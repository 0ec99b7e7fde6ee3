package httpapi

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// The dashboard gets only its own paths. An unknown path still gets a problem response.
func TestDashboardIsMounted(t *testing.T) {
	page := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "page ", r.URL.Path) })
	a := newAPI(t, Config{Dashboard: page}, perMinute("api", 1, 1))
	for _, path := range []string{"/", "/dashboard/app.js", "/v1/dashboard/stream"} {
		expect.Equal(t, "body", a.want(200, "GET "+path, "").Body.String(), "page "+path)
		wantProblem(t, a.call("POST", path, ""), 405, "method-not-allowed", "", "use GET, HEAD")
	}
	for _, path := range []string{"/other", "/index.html", "/v1/", "/v1/none"} {
		wantProblem(t, a.call("GET", path, ""), 404, "unknown-path", "", "There is no endpoint at")
	}
	without := newAPI(t, Config{})
	for _, path := range []string{"/", "/dashboard/app.js", "/v1/dashboard/stream"} {
		wantProblem(t, without.call("GET", path, ""), 404, "unknown-path", "", "There is no endpoint at")
	}
}

// The dashboard learns whether its user may make changes. The question is no rejected call.
func TestDashboardLearnsItsAccess(t *testing.T) {
	tokens := Access{Tokens: tokensFor(t)}
	for _, c := range []struct {
		access Access
		head   []string
		want   string
	}{
		{tokens, []string{tokenHeader, adminToken}, `{"admin":true,"tokens":true}`},
		{tokens, []string{tokenHeader, readToken}, `{"admin":false,"tokens":true}`},
		{Access{}, []string{"Via", "proxy"}, `{"admin":false,"tokens":false}`},
		{Access{InsecureAdmin: true}, []string{"Via", "proxy"}, `{"admin":true,"tokens":false}`},
	} {
		a := newAPI(t, Config{Dashboard: http.NotFoundHandler()})
		a.h.SetAccess(c.access)
		wantJSON(t, c.head[1], a.call("GET", "/v1/dashboard/access", "", c.head...), 200, c.want)
		for reason, n := range a.h.Rejections() {
			expect.Equal(t, "rejections as "+reason, n, 0)
		}
	}
}
