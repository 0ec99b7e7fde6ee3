package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLimitsCommandSaysWhatIsWrong(t *testing.T) {
	dir := t.TempDir()
	file := func(text string) string {
		name := filepath.Join(dir, "limit")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	for text, want := range map[string]string{
		"rate: 1/s":                  "has no name",
		"- name: api":                "has no name",
		"limits: [{name: api}]":      "is a configuration",
		"{{":                         "neither YAML nor JSON",
		strings.Repeat("# ", 600000): "larger than 1 MiB",
	} {
		code, out, err := runCommand(nil, "limits", "--put", file(text))
		if code == 0 || !strings.Contains(err, want) || out != "" {
			t.Errorf("%.20q: %d %q %q", text, code, out, err)
		}
	}
	if code, _, err := runCommand(nil, "limits", "--put", filepath.Join(dir, "none")); code == 0 ||
		!strings.Contains(err, "none") {
		t.Errorf("%d %q", code, err)
	}
	if code, _, err := runCommand(nil, "limits", "--put", "x", "--delete", "y"); code != exitUsage ||
		!strings.Contains(err, "give one of them") {
		t.Errorf("%d %q", code, err)
	}
}
