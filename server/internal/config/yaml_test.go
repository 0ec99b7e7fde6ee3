package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestEmptyDocumentsHideNothing(t *testing.T) {
	const limits = "limits: [{name: api, rate: 100/min}]\n"
	for _, text := range []string{
		"---\n# a header\n---\n" + limits, limits + "---\n---\n", "%YAML 1.2\n---\n" + limits + "...\n",
	} {
		if cfg, err := mergeFile(text); err != nil || len(cfg.Limits) != 1 {
			t.Errorf("%q: got %v, %v, want one limit", text, cfg.Limits, err)
		}
	}
	_, err := mergeFile(limits + "---\n# access\n---\ntokens_file: tokens.yaml\n")
	expectError(t, "a setting after an empty document", err, "f.yaml:5:1: a second document")
}

func TestAddressesNeedNoQuotesInBrackets(t *testing.T) {
	_, err := mergeFile(`
limits: [{name: a, rate: 2/h}]
trusted_proxies: [::1, 10.0.0.0/8]
edge: {rules: [{name: r, address: [2001:db8::/32, ::1], limits: [{limit: a, key: address}]}]}`)
	expect.Equal(t, "error", err, nil)
}

func TestAWrongFileGetsAShortRefusal(t *testing.T) {
	var text strings.Builder
	fmt.Fprintf(&text, "? %s\n: 1\n", strings.Repeat("k", 100_000))
	for i := range 5000 {
		fmt.Fprintf(&text, "k%d: 1\n", i)
	}
	_, err := mergeFile(text.String())
	expectError(t, "5001 unknown fields", err, "f.yaml: further errors are not shown")
	if size := len(err.Error()); size > 50_000 {
		t.Errorf("the error has %d bytes", size)
	}
}

func TestYAMLAsPeopleTypeIt(t *testing.T) {
	cfg := mustMerge(t, "limits: [{name: a, rate: 1/s, dry_run: True}]")
	expect.Equal(t, "dry_run: True", cfg.Limits[0].DryRun, true)
	for text, want := range map[string]string{
		"cluster:\n\tname: a\n":           "indent with spaces",
		"node:\u00a0a\nstate_dir: none\n": "no-break space",
	} {
		_, err := mergeFile(text)
		expectError(t, text, err, want)
	}
}
