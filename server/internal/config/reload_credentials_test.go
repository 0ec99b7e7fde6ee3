package config

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testca"
)

func tokenOf(name string) string { return name + strings.Repeat("0", 30) }

func tokensOf(names ...string) string {
	text := "tokens:\n"
	for _, name := range names {
		text += fmt.Sprintf("- {name: %s, role: admin, token: %s}\n", name, tokenOf(name))
	}
	return text
}

// change saves a file, and waits for the reload.
func (g *reloadingNode) change(name, content string) {
	g.save(name, content)
	time.Sleep(4 * pollInterval)
	synctest.Wait()
}

// serveAPI runs the reloader with an HTTP API, and returns a function that gives the status of a call with a token.
func (g *reloadingNode) serveAPI() func(name string) int {
	api := httpapi.New(g.node, httpapi.Config{Access: g.current.Access()})
	g.Parts = []ReloadPart{func(next Config) (func(), error) { return func() { api.SetAccess(next.Access()) }, nil }}
	g.running()
	return func(name string) int {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/v1/limits", nil)
		r.Header.Set("Authorization", "Bearer "+tokenOf(name))
		api.ServeHTTP(w, r)
		return w.Code
	}
}

const withPlan = "limits: [{name: api, rate: 5/min, plans: {pro: {rate: 9/min}}}]\n"

func TestATokenCanBeRevokedWhileAReloadIsRejected(t *testing.T) {
	scale.SkipIfQuick(t)
	const access = "tokens_file: tokens\ntls: {cert_file: n1.pem, key_file: n1-key.pem}\n"
	for name, c := range map[string]struct{ file, content string }{
		"a plan in use":        {"jatah.yaml", access + twoLimits},
		"no YAML":              {"jatah.yaml", "{"},
		"an empty file":        {"jatah.yaml", ""},
		"a broken certificate": {"n1.pem", "half a certificate"},
	} {
		t.Run(name, func(t *testing.T) {
			a := testca.New(t, t.TempDir(), "ca.pem")
			a.Sign("n1", time.Now().Add(time.Hour))
			files := &reloadingNode{t: t, dir: a.Dir}
			files.save("tokens", tokensOf("ops", "leaked"))
			files.save("jatah.yaml", access+withPlan)
			synctest.Test(t, func(t *testing.T) {
				g := startReloadingNode(t, a.Dir)
				status := g.serveAPI()
				expect.Is(t, "SetOverride", g.node.SetOverride(t.Context(), "api", jatah.Override{Key: "a", Plan: "pro"}), nil)
				g.change(c.file, c.content)
				expect.Equal(t, "before the revocation", status("leaked"), http.StatusOK)

				g.change("tokens", tokensOf("ops"))
				expect.Equal(t, "the revoked token", status("leaked"), http.StatusUnauthorized)
				g.expect("the rest stays rejected", 0, 2, "api=5/min")

				// A tokens file that is broken or missing neither locks the operator out nor opens the port.
				expect.Is(t, "Remove", os.Remove(g.file("tokens")), nil)
				for _, content := range []string{"tokens: [", ""} {
					time.Sleep(4 * pollInterval)
					expect.Equal(t, "statuses", []int{status("ops"), status("leaked")}, []int{200, 401})
					g.change("tokens", content)
				}
			})
		})
	}
}

func TestACertificateIsRenewedWhileAReloadIsRejected(t *testing.T) {
	a := testca.New(t, t.TempDir(), "ca.pem")
	a.Sign("n1", time.Now().Add(time.Hour))
	(&reloadingNode{t: t, dir: a.Dir}).save("jatah.yaml", "tls: {cert_file: n1.pem, key_file: n1-key.pem}\n"+oneLimit)
	g := startReloadingNode(t, a.Dir)
	g.save("jatah.yaml", "{")
	a.Sign("n1", time.Now().Add(48*time.Hour))
	g.reload("a test", g.last.Reread())
	if left := time.Until(g.current.TLS.Certificate.Leaf.NotAfter); left < 24*time.Hour {
		t.Errorf("the certificate in use expires in %v", left)
	}
	g.expect("the rest stays rejected", 0, 1, "api=5/min")
}

func TestARefusedReloadAppliesOnceItsPlanIsUnused(t *testing.T) {
	withReloader(t, withPlan, func(t *testing.T, g *reloadingNode) {
		g.running()
		trial := jatah.Override{Key: "a", Plan: "pro", Until: time.Now().Add(time.Minute)}
		contract := jatah.Override{Key: "b", Plan: "pro"}
		expect.Is(t, "SetOverride", g.node.SetOverride(t.Context(), "api", trial, contract), nil)
		g.change("jatah.yaml", twoLimits)
		expect.Is(t, "RemoveOverride", g.node.RemoveOverride(t.Context(), "api", contract), nil)
		time.Sleep(50 * time.Second)
		g.expect("during the trial", 0, 1, "api=5/min")
		expect.Equal(t, "logged errors", g.logged.Count(slog.LevelError), 1)
		time.Sleep(20 * time.Second)
		g.expect("after the trial", 1, 1, "api=50/min", "other=7/min")
		expect.Equal(t, "successful", g.successful(), true)
	})
}

func TestTokensCloseAPortThatInsecureHTTPKeptOpen(t *testing.T) {
	const open = "http: 0.0.0.0:1\ninsecure_http: true\n" + oneLimit
	withReloader(t, open, func(t *testing.T, g *reloadingNode) {
		status := g.serveAPI()
		g.change("tokens", tokensOf("ops"))
		expect.Equal(t, "a stranger at the open port", status("stranger"), http.StatusOK)
		g.change("jatah.yaml", open+"tokens_file: tokens\n")
		expect.Equal(t, "statuses", []int{status("ops"), status("stranger")}, []int{200, 401})
	})
}
