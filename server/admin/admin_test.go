package admin_test

import (
	"errors"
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
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/server/admin"
)

func TestNewNeedsTokensOrInsecure(t *testing.T) {
	node := testnode.Start(t, jatah.Config{})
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
		nodes := testnode.StartCluster(t, 3, jatah.Config{Limits: limits}).Nodes()
		secure, err := admin.New(nodes[0], admin.Config{TokensFile: path})
		insecure, err2 := admin.New(nodes[1], admin.Config{Insecure: true})
		if err := errors.Join(err, err2, nodes[0].WaitReady(t.Context())); err != nil {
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
