package compat

import (
	"encoding/base64"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A cure is an upgrade step for a configuration that is now rejected on purpose. It applies only while the changelog
// has the step, and only to its own error. The cured configuration must pass, so one break cannot hide another.
type cure struct {
	step     string // the name in the first sentence of the step
	says     string // a part of the error
	old, new string // an edit of the file, as a regular expression and its replacement
	variable string // NAME=VALUE, if the step is to set a variable
}

// cures are those for the last release. Empty the list after a release.
var cures = []cure{}

const cureAdvice = `Then add the step to cures in test/external/compat/config_test.go, so that this test can take it:
	{step: "SETTING", says: "A PART OF THE ERROR", old: "A REGULAR EXPRESSION", new: "ITS REPLACEMENT"},
SETTING is the setting that the error is about. If the step sets a variable, write variable: "NAME=VALUE" instead.`

func TestConfigurationsKeepWorking(t *testing.T) {
	t.Parallel()
	all := upgradeSteps(t)
	configs := configurations(t)
	needAtLeast(t, 25, len(configs), "configurations")
	for _, c := range configs {
		out, ok := c.check(t, current)
		rejected := func() string { return fmt.Sprintf("%s of %s is rejected: %s", c.place, release, out) }
		for left := slices.Clone(cures); !ok; out, ok = c.check(t, current) {
			i := slices.IndexFunc(left, func(cure cure) bool { return strings.Contains(out, cure.says) })
			if i < 0 {
				t.Errorf("%s%s\n%s", rejected(), breach{name: "SETTING"}.advice(), cureAdvice)
				break
			}
			all.require(t, breach{name: left[i].step, what: rejected()})
			c.text = regexp.MustCompile(left[i].old).ReplaceAllString(c.text, left[i].new)
			c.variables = append(c.variables, strings.Fields(left[i].variable)...)
			left = slices.Delete(left, i, i+1)
		}
	}
}

// A configuration is a file jatah.yaml, and the files that it may name.
type configuration struct {
	sample
	tokens, envoyRules string
	variables          []string
}

var secret = base64.StdEncoding.EncodeToString([]byte("thirty-two bytes for this test.."))

// configurations returns the YAML of the release that its own program accepts. The rest is for other programs.
func configurations(t *testing.T) (configs []configuration) {
	var samples []sample
	for _, b := range released.blocks(t, "yaml") {
		samples = append(samples, b.sample)
	}
	for _, path := range slices.Concat(released.files(t, "examples", ".yaml"), released.files(t, "deploy", ".yaml")) {
		samples = append(samples, sample{path, released.read(t, path)})
	}
	for _, s := range samples {
		c := configuration{
			sample:     s,
			tokens:     fmt.Sprintf("tokens: [{name: test, role: admin, token: %q}]", secret),
			envoyRules: "domain: test\ndescriptors: [{key: user, rate_limit: {unit: second, requests_per_unit: 1}}]",
		}
		has := func(field string) bool { return strings.Contains("\n"+s.text, "\n"+field+":") }
		switch {
		case has("tokens"):
			c.tokens, c.text = s.text, "tokens_file: tokens.yaml\n"
		case has("descriptors"):
			c.envoyRules, c.text = s.text, "envoy: {bind: 127.0.0.1:8081, config: [ratelimit.yaml]}\n"
		}
		if !has("limits") { // an excerpt, which may use limits that it does not show
			c.text += "limits:\n"
			used := append(matches(`\blimit: *([\w/-]+)`, s.text), "api")
			for _, name := range slices.Compact(slices.Sorted(slices.Values(used))) {
				c.text += fmt.Sprintf("  - {name: %s, rate: 100/min}\n", name)
			}
		}
		if out, ok := c.check(t, released); ok {
			configs = append(configs, c)
		} else if strings.HasSuffix(c.place, "/jatah.yaml") && !strings.Contains(c.place, "kubernetes") {
			t.Errorf("the release rejects its own %s: %s", c.place, out)
		}
	}
	return configs
}

var (
	httpAddress    = regexp.MustCompile(`(?m)^http: 10(\.\d+){3}`)
	clusterAddress = regexp.MustCompile(`(?m)^ +(bind|advertise|join|servers):.*`)
	network        = regexp.MustCompile(`\b(\d+\.){3}`)
	systemPath     = regexp.MustCompile(` /(etc|var/lib)/jatah\b`)
)

// check runs jatah check, which tries addresses and directories. So the cluster moves to loopback, and the files to a
// temporary directory. An HTTP port beyond loopback stays beyond it, because other rules apply there.
func (c configuration) check(t *testing.T, v *tree) (output string, ok bool) {
	dir := t.TempDir()
	text := httpAddress.ReplaceAllString(c.text, "http: 0.0.0.0")
	text = clusterAddress.ReplaceAllStringFunc(text, func(line string) string {
		return network.ReplaceAllString(strings.ReplaceAll(line, "0.0.0.0:", "127.0.0.1:"), "127.0.0.")
	})
	for name, text := range map[string]string{
		"jatah.yaml": systemPath.ReplaceAllString(text, " ."), "secret": secret,
		"tokens.yaml": c.tokens, "ratelimit.yaml": c.envoyRules,
	} {
		write(t, filepath.Join(dir, name), text)
	}
	return v.jatah(t, dir, c.variables, "check", "jatah.yaml")
}
