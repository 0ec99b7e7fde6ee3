//go:build system

package process

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"testing"
)

// A node whose share is empty denies, so that the proxy neither asks another node nor fails open. But the visitor has
// not sent too much, and gets the status of the mark. Traefik cannot change the status of a denial.
func TestProxiesTellTheVisitorOfAnOutage(t *testing.T) {
	besideOthers(t)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		original, _ := url.Parse(r.Header.Get("X-Original-Url")) // from ingress-nginx
		if path := cmp.Or(original.Path, askedPath(r)); path == "/empty-share" || path == "/limited" {
			if path == "/empty-share" {
				w.Header().Set("Jatah-Status", "503")
			}
			w.Header().Set("Retry-After", "1")
			status, _ := strconv.Atoi(cmp.Or(r.URL.Query().Get("deny_status"), "429"))
			if path == "/limited" && status != http.StatusTooManyRequests {
				w.Header().Set("Jatah-Status", "429")
			}
			w.WriteHeader(status)
		}
	}))
	t.Cleanup(node.Close)
	ingress := ingressNginx(t)
	ingress.local = append(ingress.local, "#auth-method", "")
	for _, p := range append([]proxy{ingress}, proxies...) {
		if p.name == "traefik" {
			continue
		}
		t.Run(p.name, func(t *testing.T) {
			f := p.start(t, []*server{{http: node.Listener.Addr().String()}}, startApp(t))
			for path, want := range map[string]int{"/empty-share": 503, "/limited": 429} {
				if got := f.send("127.0.0.2", "GET", path, ""); got.status != want || got.head.Get("Retry-After") != "1" {
					t.Errorf("%s: got %+v, want %d with Retry-After", path, got, want)
				}
			}
		})
	}
}

func TestEnvoysRateLimitFilterTellsTheVisitorOfAnOutage(t *testing.T) {
	besideOthers(t)
	needTool(t, "envoy")
	c := newEnvoyCluster(t, buildWithEnvoy(t), 3, "")
	c.start(0, 1, 2)
	f := (&envoyCluster{envoy: c.envoy[:1]}).front(t, startApp(t), failingClosed...)
	c.nodes[1].kill()
	c.nodes[2].kill()
	visitor := 1
	wait(t, "a 503 for an address that has used its share of six requests", func() bool {
		visitor = visitor%250 + 1
		for range 5 {
			if got := f.send("127.0.8."+strconv.Itoa(visitor), "GET", "/", ""); got.status != http.StatusOK {
				return got.status == http.StatusServiceUnavailable
			}
		}
		return false
	})
}
