package daemon

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
	"github.com/jatah-io/jatah/server/admin"
)

func TestNewNeedsTokensOrInsecure(t *testing.T) {
	node := testnode.Start(t, testnode.Config{})
	if _, err := admin.New(node, admin.Config{}); !errors.Is(err, jatah.ErrConfig) {
		t.Errorf("with neither: got %v, want ErrConfig", err)
	}
	if _, err := admin.New(node, admin.Config{TokensFile: "missing.yaml", Insecure: true}); err == nil {
		t.Error("with a missing file: got no error, want one")
	}
}

// The bubble also checks that the handlers' goroutines end with their nodes.
func TestAccessFollowsTheTokensFile(t *testing.T) {
	first, second := strings.Repeat("a", 24), strings.Repeat("b", 24)
	path := filepath.Join(t.TempDir(), "tokens.yaml")
	synctest.Test(t, func(t *testing.T) {
		save := func(token string) {
			if err := os.WriteFile(path, []byte("tokens: [{name: ops, role: admin, token: "+token+"}]"), 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2250 * time.Millisecond)
		}
		expect := func(h http.Handler, path, token string, status int, text string) {
			t.Helper()
			r := httptest.NewRequestWithContext(t.Context(), "GET", path, nil)
			r.Header.Set("Authorization", "Bearer "+token)
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			testhttp.Want(t, "GET "+path, w, status, text)
		}
		save(first)
		limits := []jatah.Limit{{Name: "api", Rate: jatah.PerHour(5)}}
		nodes := testnode.StartCluster(t, 3, testnode.Config{Limits: limits}).Nodes()
		secure, err := admin.New(nodes[0], admin.Config{TokensFile: path})
		insecure, err2 := admin.New(nodes[1], admin.Config{Insecure: true})
		if err := errors.Join(err, err2, testnode.Internal(nodes[0]).WaitReady(t.Context())); err != nil {
			t.Fatal(err)
		}
		expect(insecure, "/debug/pprof/", "", 403, "admin-is-local")
		expect(secure, "/", "", 200, "<html")
		expect(secure, "/readyz", "", 200, "")
		expect(secure, "/metrics", "", 401, "")
		expect(secure, "/metrics", first, 200, `jatah_http_calls_rejected_total{reason="missing"} 1`)

		save("short")
		expect(secure, "/metrics", first, 200, "\njatah_config_last_reload_successful 0")
		expect(insecure, "/v1/doctor", "", 200, nodes[0].Name()+" rejected")

		save(second)
		expect(secure, "/metrics", first, 401, "")
		expect(secure, "/metrics", second, 200, "\njatah_config_last_reload_successful 1")
		expect(secure, "/v1/limits/api", second, 200, "")
	})
}

func TestAHashedCredentialIsNotListedLoggedOrSaved(t *testing.T) {
	const credential = "example-credential"
	digest := fmt.Sprintf("%x", sha256.Sum256([]byte(credential)))
	dir := t.TempDir()
	var log testlog.Log
	node := testnode.Start(t, testnode.Config{StateDir: dir, Logger: log.Logger(), LogDenials: true},
		jatah.Limit{Name: "api", Rate: jatah.PerDay(1)})
	api, _ := node.Lookup("api")
	key := middleware.ByHeader("X-Api-Key").Hashed()
	rules, err := middleware.New(node, middleware.Config{
		Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{{Limiter: api, Key: key}}}}})
	ops, err2 := admin.New(node, admin.Config{Insecure: true})
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second is denied
		r := httptest.NewRequestWithContext(t.Context(), "GET", "/", nil)
		r.Header.Set("X-Api-Key", credential)
		rules.Middleware(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), r)
	}
	list := httptest.NewRecorder()
	ops.ServeHTTP(list, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/keys?limit=api", nil))
	if err := node.Close(); err != nil {
		t.Fatal(err)
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var state []byte
	for _, file := range files {
		content, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil {
			t.Fatal(err)
		}
		state = append(state, content...)
	}
	for place, text := range map[string]string{"list": list.Body.String(), "log": log.String(), "state": string(state)} {
		if strings.Contains(text, credential) || !strings.Contains(text, digest) {
			t.Errorf("the %s is %q, want the digest and not the credential", place, text)
		}
	}
}
