package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

const gzipMagic = "\x1f\x8b" // the format of pprof begins with it

func TestOnlyAdminsGetProfiles(t *testing.T) {
	a := newAPI(t, Config{Access: Access{Tokens: tokensFor(t)}})
	for _, path := range []string{"/debug/pprof/", "/debug/pprof/goroutine"} {
		for token, want := range map[string]int{"": 401, takeToken: 403, readToken: 403, adminToken: 200} {
			testhttp.Want(t, path+" with the token "+token, a.call("GET", path, "", tokenHeader, token), want)
		}
	}
	a.h.SetAccess(Access{}) // the requests of httptest come from another machine
	wantProblem(t, a.call("GET", "/debug/pprof/heap", ""), 403, "admin-is-local", "", "")
}

func TestAnotherSiteCannotStartAProfile(t *testing.T) {
	a := newAPI(t, Config{})
	for _, method := range []string{"GET", "HEAD"} {
		for _, target := range []string{"profile?seconds=1", "heap?gc=1"} {
			testhttp.Want(t, method+" "+target, a.call(method, "/debug/pprof/"+target, "", "Sec-Fetch-Site", "cross-site"), 403)
		}
	}
	testhttp.Want(t, "from the address bar", a.call("GET", "/debug/pprof/heap", "", "Sec-Fetch-Site", "none"), 200)
}

func TestProfilesHaveTheFormatOfPprof(t *testing.T) {
	scale.SkipIfSmall(t)
	a := newAPI(t, Config{})
	for target, prefix := range map[string]string{
		"":                  "profile\nallocs\n",
		"heap?gc=1":         gzipMagic,
		"goroutine?debug=1": "goroutine profile:",
		"profile?seconds=1": gzipMagic,
	} {
		w := a.call("GET", "/debug/pprof/"+target, "")
		if w.Code != 200 || !strings.HasPrefix(w.Body.String(), prefix) {
			t.Errorf("%s: got %d %.60q, want 200 with the prefix %q", target, w.Code, w.Body, prefix)
		}
	}
	wantProblem(t, a.call("GET", "/debug/pprof/cmdline", ""), 404, "unknown-path", "", "")
	wantProblem(t, a.call("GET", "/debug/pprof/heap?seconds=5", ""), 400, "bad-query", "seconds", "")
}

func TestAProfileMustEndBeforeTheWriteTimeout(t *testing.T) {
	a := newAPI(t, Config{})
	for seconds, server := range map[int]*http.Server{
		26: NewServer(a.h, nil),
		6:  {WriteTimeout: 6 * time.Second},
		60: {},
	} {
		ctx := context.WithValue(t.Context(), http.ServerContextKey, server)
		r := httptest.NewRequestWithContext(ctx, "GET", fmt.Sprint("/debug/pprof/profile?seconds=", seconds), nil)
		w := httptest.NewRecorder()
		a.h.ServeHTTP(w, r)
		wantProblem(t, w, 400, "bad-query", "seconds", "")
	}
}

// stalledWriter is a client that reads nothing until resume is closed.
type stalledWriter struct {
	http.ResponseWriter
	resume chan struct{}
}

func (w stalledWriter) Write(b []byte) (int, error) {
	<-w.resume
	return len(b), nil
}

func TestProfilesDoNotPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{})
		slow := stalledWriter{httptest.NewRecorder(), make(chan struct{})}
		go a.h.ServeHTTP(slow, httptest.NewRequest("GET", "/debug/pprof/goroutine", nil))
		synctest.Wait()
		for _, name := range []string{"heap", "profile"} {
			wantProblem(t, a.call("GET", "/debug/pprof/"+name, ""), 409, "profile-running", "", "")
		}
		close(slow.resume)
		synctest.Wait()
		testhttp.Want(t, "after the first profile", a.call("GET", "/debug/pprof/heap", ""), 200)
	})
}

func TestAProfileEndsWithItsRequest(t *testing.T) {
	a := newAPI(t, Config{})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 2 { // the second call would get 409 if the first had left the profiler on
		w := httptest.NewRecorder()
		a.h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/debug/pprof/profile?seconds=25", nil))
		wantProblem(t, w, 503, "unavailable", "", "")
	}
}

func TestTheDefaultMuxGetsNoProfiles(t *testing.T) {
	newAPI(t, Config{})
	if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest("GET", "/debug/pprof/", nil)); pattern != "" {
		t.Errorf("http.DefaultServeMux serves %s", pattern)
	}
}
