package jatahgin_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/gin-gonic/gin"

	"github.com/jatah-io/jatah"
	jatahgin "github.com/jatah-io/jatah/contrib/gin"
	"github.com/jatah-io/jatah/middleware"
)

func TestOnlyFailedLoginsCount(t *testing.T) {
	node := start(t)
	tries := node.MustDefine(jatah.Limit{Name: "tries", Rate: jatah.PerDay(2)})
	use := middleware.RuleLimit{Limiter: tries, Key: middleware.ByIP, Counts: middleware.Failures}
	rules, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{use}}}})
	if err != nil {
		t.Fatal(err)
	}
	served := 0
	gin.SetMode(gin.ReleaseMode)
	router := gin.New()
	router.POST("/login", jatahgin.Middleware(rules), func(c *gin.Context) {
		served++
		if c.Query("password") != "right" {
			c.Status(401) // gin sends it only after all middleware
		}
	})
	var statuses []int
	for _, password := range []string{"right", "right", "right", "wrong", "wrong", "right"} {
		w := httptest.NewRecorder()
		router.ServeHTTP(w, httptest.NewRequest("POST", "/login?password="+password, nil))
		statuses = append(statuses, w.Code)
	}
	if want := []int{200, 200, 200, 401, 401, 429}; !slices.Equal(statuses, want) || served != 5 {
		t.Errorf("got %v and served %d, want %v and 5", statuses, served, want)
	}
}

// gin needs CloseNotify from its ResponseWriter, so the middleware's writer must have it.
func TestGinStreamsBehindTheMiddleware(t *testing.T) {
	node := start(t)
	api := node.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(100)})
	use := middleware.RuleLimit{
		Limiter: api,
		Key:     middleware.ByIP,
		After:   []middleware.After{middleware.ResponseBytes(1)},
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
	inside.GET("/", jatahgin.Middleware(e), stream)
	for name, h := range map[string]http.Handler{"around": e.Middleware(whole), "inside": inside} {
		srv := httptest.NewServer(h)
		defer srv.Close()
		res, err := http.Get(srv.URL)
		if err != nil {
			t.Fatalf("%s: GET failed: %v", name, err)
		}
		body, _ := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if res.StatusCode != 200 || string(body) != "xxx" {
			t.Errorf("%s: got %d %q, want 200 xxx", name, res.StatusCode, body)
		}
	}
	if s, err := api.Peek(t.Context(), "127.0.0.1"); err != nil || int(s.Balance) != 92 {
		t.Errorf("%v are left, want 92: %v", s.Balance, err)
	}
}

// A WebSocket library takes over the connection from c.Writer.
func TestARuleSeesThatAHandlerTakesOverTheConnection(t *testing.T) {
	node, seen := start(t), make(chan int, 1)
	use := middleware.RuleLimit{
		Limiter: node.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(2)}),
		Key:     middleware.ByIP,
		Counts:  func(status int) bool { seen <- status; return true },
	}
	rules, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{use}}}})
	if err != nil {
		t.Fatal(err)
	}
	gin.SetMode(gin.ReleaseMode)
	router := gin.New()
	router.GET("/", jatahgin.Middleware(rules), func(c *gin.Context) {
		conn, _, err := c.Writer.Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\n\r\n")
	})
	srv := httptest.NewServer(router)
	defer srv.Close()
	res, err := http.Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	_ = res.Body.Close()
	if status := <-seen; res.StatusCode != 101 || status != 101 {
		t.Errorf("the client got %d and the rule %d, want 101", res.StatusCode, status)
	}
}
