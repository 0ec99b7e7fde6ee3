package examples

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
)

func TestPython(t *testing.T) {
	needs(t, "python3", "-c", "import sys, urllib.request; assert sys.version_info >= (3, 9)")
	testClient(t, "python3", "clients/take.py")
}

func TestNode(t *testing.T) {
	needs(t, "node", "-e", "fetch")
	testClient(t, "node", "clients/take.mjs")
}

func needs(t *testing.T, program string, args ...string) {
	if err := exec.CommandContext(t.Context(), program, args...).Run(); err != nil {
		t.Skipf("%s is missing or too old: %v", program, err)
	}
}

func testClient(t *testing.T, program, script string) {
	quiet := slog.New(slog.DiscardHandler)
	node, err := jatah.Start(t.Context(), jatah.Config{
		Logger: quiet,
		Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerDay(1)}, {Name: "closed", Rate: jatah.PerDay(0)}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	api := httpapi.New(node, httpapi.Config{Logger: quiet})
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Authorization"); got != "Bearer sesame" {
			t.Errorf("Authorization is %q", got)
		}
		api.ServeHTTP(w, r)
	}))
	defer srv.Close()

	take := func(limit, key string, code int, want string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, script, limit, key)
		cmd.Env = append(os.Environ(), "JATAH_URL="+srv.URL, "JATAH_TOKEN=sesame", "no_proxy=127.0.0.1")
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
			t.Errorf("%s %s: %q (%v), want %q and exit code %d", limit, key, out, err, want, code)
		}
	}
	take("api", "ada", 0, "allowed, 0 left")
	take("api", "ada", 1, "denied, retry after 8")
	take("api", `bob "b"`, 0, "allowed, 0 left")
	take("closed", "ada", 1, "denied, waiting will not help")
	take("typo", "ada", 2, "no decision: status 404")
	srv.Close()
	take("api", "ada", 2, "no decision")
}
