//go:build system

package process

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestTheUnitIsAccepted by systemd, where that is, and its exposure is low.
func TestTheUnitIsAccepted(t *testing.T) {
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("needs the program systemd-analyze (package systemd)")
	}
	self, err := os.Executable() // verify wants the program to be there
	if err != nil {
		t.Fatal(err)
	}
	text := strings.ReplaceAll(repoText(t, "deploy/jatah.service"), "=jatah ", "="+self+" ")
	unit := filepath.Join(t.TempDir(), "jatah.service")
	if err := os.WriteFile(unit, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(analyze, "verify", unit).CombinedOutput(); err != nil || len(bytes.TrimSpace(out)) > 0 {
		t.Errorf("verify: %v\n%s", err, out)
	}
	help, _ := exec.Command(analyze, "--help").Output()
	if !bytes.Contains(help, []byte("--offline")) {
		t.Skip("systemd-analyze is older than 250")
	}
	// The unit is tenths. The value was 1.3 when this test was written.
	if out, err := exec.Command(analyze, "security", "--offline=true", "--threshold=15", "--no-pager",
		unit).CombinedOutput(); err != nil {
		t.Errorf("security: %v\n%s", err, out)
	}
}

func TestPrometheusAcceptsTheMetricsAndRules(t *testing.T) {
	besideOthers(t)
	needTool(t, "promtool")
	page, _ := exports(t)
	promtool := func(in []byte, args ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "promtool", args...)
		cmd.Dir, cmd.Stdin = "../../../deploy", bytes.NewReader(in)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	promtool(page, "check", "metrics")
	promtool(nil, "check", "config", "--syntax-only", "prometheus.yml") // this machine lacks the token's file
	promtool(nil, "check", "config", "--syntax-only", "compose/prometheus.yml")
	promtool(nil, "check", "rules", "helm/jatah/prometheus-rules.yaml")
	promtool(nil, "test", "rules", "prometheus-rules.test.yaml")
}
