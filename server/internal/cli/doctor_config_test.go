package cli

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/server/internal/config"
)

func write(t *testing.T, path, text string, mode os.FileMode) string {
	t.Helper()
	// Chmod sets the mode whatever the umask is.
	if err := errors.Join(os.WriteFile(path, []byte(text), mode), os.Chmod(path, mode)); err != nil {
		t.Fatal(err)
	}
	return path
}

// examine runs all checks on a file in dir. It returns the findings, and their levels and checks as one text.
func examine(t *testing.T, dir, text string) (all []finding, summary string) {
	t.Helper()
	sources := config.Read(write(t, filepath.Join(dir, "jatah.yaml"), text, 0o600), []string{"XDG_STATE_HOME=" + dir}, nil)
	cfg, err := sources.Config()
	if err != nil {
		all = invalidFindings(err)
	} else {
		all = append(ConfigFindings(sources, &cfg), startupFindings(t.Context(), &cfg)...)
	}
	var found []string
	for _, f := range all {
		found = append(found, f.Level+" "+f.Check)
	}
	return all, strings.Join(found, ", ")
}

func TestEachRiskIsFoundByItself(t *testing.T) {
	const (
		secret  = "MDEyMzQ1Njc4OWFiY2RlZg=="
		alone   = "http: 127.0.0.1:0\n"
		cluster = alone + "cluster:\n  bind: 127.0.0.1:0\n"
		ofTwo   = cluster + "  join: [127.0.0.1:1, 127.0.0.1:2]\n"
	)
	dir := t.TempDir()
	write(t, filepath.Join(dir, "private"), secret, 0o600)
	write(t, filepath.Join(dir, "public"), secret, 0o644)
	for _, c := range []struct{ name, text, want string }{
		{"well", ofTwo + "  secret_file: private\nlimits: [{name: api, rate: 100/min}]", ""},
		{"errors", "https: x\nlimits: [{name: api, rate: abc}]", "problem config, problem config"},
		{"public secret", ofTwo + "  secret_file: public", "problem secret"},
		{"insecure", ofTwo + "  insecure: true", "problem secret"},
		{"insecure and encrypted", ofTwo + "  insecure: true\n  secret: [" + secret + "]", ""},
		{"short grace", ofTwo + "  grace: 5s", "problem grace"},
		{"long timeout", ofTwo + "  forward_timeout: 3s", "problem forward_timeout"},
		{"more seeds than expected", ofTwo + "  expect: 1", "problem expect"},
		{"no expect", cluster + "  join: [127.0.0.1:1]", "note expect"},
		{"no seeds", cluster, "note join"},
		{"no such name", cluster + "  join: [nobody.invalid, 127.0.0.1:1]", "problem join"},
		{"allow", alone + "limits: [{name: api, rate: 1/s, fallback: allow}]", "problem limits"},
		{"split", ofTwo + "limits: [{name: api, rate: 1/s, mode: split}]", "problem limits"},
		{"split below a cost", ofTwo + "limits: [{name: api, rate: 9/s, mode: split, costs: {/a: 5}}]", "problem limits"},
		{"quota", alone + "state_dir: none\nlimits: [{name: api, rate: 9/d}]", "note state"},
		{"quota with the default state", "limits: [{name: api, rate: 9/d}]", ""},
		{"no server answers", alone + "cluster: {servers: [127.0.0.1:1]}\nlimits: [{name: api, rate: 9/d}]",
			"problem connections"},
		{"quota with state", alone + "state_dir: " + dir + "/not/yet\nlimits: [{name: api, rate: 9/d}]", ""},
		{"state in a file", alone + "state_dir: " + dir + "/private", "problem config"},
		{"foreign address", "http: 198.51.100.77:80\ninsecure_http: true", "problem config"},
	} {
		if runtime.GOOS == "windows" && c.name == "public secret" {
			continue
		}
		if all, got := examine(t, dir, c.text); got != c.want {
			t.Errorf("%s: found %q, want %q: %+v", c.name, got, c.want, all)
		}
	}
	if left, err := filepath.Glob(filepath.Join(dir, ".jatah-*")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
