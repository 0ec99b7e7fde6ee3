package frameworks_test

import (
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/examples/frameworks"
	"github.com/jatah-io/jatah/middleware"
)

// A dropped request gets no answer. With HTTP/2 it may get a refusal, but never a success.
func TestADroppedRequestIsNotServed(t *testing.T) {
	for name, build := range map[string]site{"gin": ginSite, "echo": echoSite, "chi": chiSite} {
		for _, http2 := range []bool{false, true} {
			node, err := jatah.Start(t.Context(), jatah.Config{
				Logger: slog.New(slog.DiscardHandler),
				Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerDay(1)}},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close()
			e, err := middleware.New(node, middleware.Config{
				Response: middleware.Response{Drop: &middleware.Drop{After: 1, Within: time.Hour}},
				Rules: []middleware.Rule{{Name: "login",
					Limits: []middleware.RuleLimit{{Limit: "api", Key: []middleware.KeyPart{middleware.ByIP}}}}},
			})
			if err != nil {
				t.Fatal(err)
			}
			srv := httptest.NewUnstartedServer(build(e, func(*http.Request) {}))
			srv.Config.ErrorLog = log.New(failing{t}, "", 0)
			srv.EnableHTTP2 = http2
			srv.StartTLS()
			defer srv.Close()
			for i, want := range []int{200, 429, 0} {
				res, err := srv.Client().Post(srv.URL+"/login?ok=1", "text/plain", nil)
				got := 0
				if err == nil {
					got = res.StatusCode
					_ = res.Body.Close()
				}
				if dropped := want == 0 && http2 && got == 429; got != want && !dropped {
					t.Errorf("%s, HTTP/2 %v: request %d: status %d, want %d", name, http2, i, got, want)
				}
			}
		}
	}
}

// failing fails the test when a server logs a line.
type failing struct{ t *testing.T }

func (f failing) Write(b []byte) (int, error) {
	f.t.Errorf("the server logs %s", b)
	return len(b), nil
}

// gin needs CloseNotify from its ResponseWriter, so the edge's writer must have it.
func TestGinStreamsBehindTheEdge(t *testing.T) {
	node, err := jatah.Start(t.Context(), jatah.Config{
		Logger: slog.New(slog.DiscardHandler),
		Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerDay(100)}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	use := middleware.RuleLimit{
		Limit: "api",
		Key:   []middleware.KeyPart{middleware.ByIP},
		After: []middleware.After{middleware.ResponseBytes(1)},
	}
	e, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{use}}}})
	if err != nil {
		t.Fatal(err)
	}
	stream := func(c *gin.Context) {
		n := 0
		c.Stream(func(w io.Writer) bool { n++; _, _ = io.WriteString(w, "x"); return n < 3 })
	}
	gin.SetMode(gin.ReleaseMode)
	whole, inside := gin.New(), gin.New()
	whole.GET("/", stream)
	inside.GET("/", frameworks.Gin(e), stream)
	for name, h := range map[string]http.Handler{"around": e.Middleware(whole), "inside": inside} {
		srv := httptest.NewServer(h)
		defer srv.Close()
		res, err := http.Get(srv.URL)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		body, _ := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if res.StatusCode != 200 || string(body) != "xxx" {
			t.Errorf("%s: %d %q", name, res.StatusCode, body)
		}
	}
	l, _ := node.Lookup("api")
	if s, err := l.Peek(t.Context(), "127.0.0.1"); err != nil || s.Balance < 92 || s.Balance >= 93 {
		t.Errorf("%v are left, want 92: %v", s.Balance, err)
	}
}
