package middleware_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/middleware"
)

// startFromEnv starts a node with variables, which are pairs of name and value. Its limit is 10 a day.
func startFromEnv(t *testing.T, variables ...string) (*jatah.Node, *jatah.Limiter) {
	t.Helper()
	for i := 0; i < len(variables); i += 2 {
		t.Setenv(variables[i], variables[i+1])
	}
	cfg, err := jatah.ConfigFromEnv()
	if err != nil {
		t.Fatal(err)
	}
	cfg.Logger = slog.New(slog.DiscardHandler)
	n, err := jatah.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n, n.MustDefine(jatah.Limit{
		Name: "api", Rate: jatah.PerDay(10), Plans: map[string]jatah.Quota{"pro": {Rate: jatah.PerDay(50)}},
	})
}

func nthVisitor(i int) string { return fmt.Sprint("203.0.113.", i+1) }

func TestOneLineAndOneVariableSufficeBehindAProxy(t *testing.T) {
	for _, p := range []struct {
		name, proxies, header, peer string
		appended                    string // what the proxies write after the client's address
	}{
		{"nginx on the same host", "loopback", "", "127.0.0.1", ""},
		{"a balancer in the private network", "private", "", "10.0.1.7", ""},
		{"one proxy with unknown addresses", "1", "", "169.254.8.1", ""},
		{"a proxy that appends its public address", "2", "", "172.16.3.2", ", 192.0.2.80"},
		{"a CDN before a balancer, by header", "private", "CF-Connecting-IP", "10.0.1.7", ", 198.51.100.200"},
		{"a CDN before a balancer, by number and header", "2", "CF-Connecting-IP", "10.0.1.7", ", 198.51.100.200"},
	} {
		t.Run(p.name, func(t *testing.T) {
			_, api := startFromEnv(t, "JATAH_TRUSTED_PROXIES", p.proxies, "JATAH_CLIENT_HEADER", p.header)
			h := middleware.Limit(api, middleware.ByIP)(hello)
			via := func(forged, client string) *http.Request {
				return request("GET", "/", p.peer+":4711", "X-Forwarded-For", forged+client+p.appended,
					"CF-Connecting-IP", client)
			}
			visitors := func(i int) *http.Request { return via("", nthVisitor(i)) }
			forger := func(i int) *http.Request { return via(nthVisitor(i)+", ", nthVisitor(99)) }
			expect.Equal(t, "different visitors", served(h, 30, visitors), 30)
			expect.Equal(t, "requests of one forger", served(h, 30, forger), 10)
		})
	}
}

func TestTooFewEntriesGiveAForgerOneLimit(t *testing.T) {
	_, api := startFromEnv(t, "JATAH_TRUSTED_PROXIES", "2")
	forger := func(i int) *http.Request {
		return request("GET", "/", "198.51.100.1:4711", "X-Forwarded-For", nthVisitor(i))
	}
	expect.Equal(t, "requests", served(middleware.Limit(api, middleware.ByIP)(hello), 30, forger), 10)
}

func TestAClusterBeyondLoopbackRefusesToCountByAddress(t *testing.T) {
	_, api := startFromEnv(t, "JATAH_CLUSTER_BIND", "0.0.0.0:0", "JATAH_CLUSTER_ADVERTISE", "192.0.2.1:7946",
		"JATAH_CLUSTER_SECRET", "MDEyMzQ1Njc4OWFiY2RlZg==")
	middleware.Limit(api, middleware.Constant("all"))
	defer func() {
		err, _ := recover().(error)
		expect.Is(t, "the panic", err, middleware.ErrConfig)
		const want = "Config.TrustedProxies ... JATAH_TRUSTED_PROXIES=10.0.1.0/24 ... =loopback ... =1 ... =none"
		if !expect.InOrder(fmt.Sprint(err), want) {
			t.Errorf("Limit panicked with %q, want %q", err, want)
		}
	}()
	middleware.Limit(api, middleware.ByIP)
}

func TestARuleKeepsThePlanAndTheQuotaOfItsLimiter(t *testing.T) {
	n, api := startFromEnv(t)
	pro, _ := api.Plan("pro")
	own, _ := api.With(jatah.Quota{Rate: jatah.PerDay(50)})
	for i, l := range []*jatah.Limiter{pro, own} {
		rule := middleware.Rule{Limits: []middleware.RuleLimit{{Limiter: l, Key: middleware.ByIP}}}
		rules, err := middleware.New(n, middleware.Config{Rules: []middleware.Rule{rule}})
		if err != nil {
			t.Fatal(err)
		}
		visitor := func(int) *http.Request { return request("GET", "/", nthVisitor(i)+":4711") }
		expect.Equal(t, fmt.Sprint("requests with limiter ", i), served(rules.Middleware(hello), 100, visitor), 50)
	}
}

func TestARuleWhoseLimitsWereForgottenIsRejected(t *testing.T) {
	n, _ := startFromEnv(t)
	_, err := middleware.New(n, middleware.Config{Rules: []middleware.Rule{{When: middleware.Path("/login")}}})
	expect.Is(t, "New", err, middleware.ErrConfig)
}
