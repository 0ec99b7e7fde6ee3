package report

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestPublish(t *testing.T) {
	const begin, other = "<!-- numbers of demo -->\n", "\n<!-- numbers of other -->\nkept\n" + endOfQuote
	root := t.TempDir()
	err := os.CopyFS(root, fstest.MapFS{
		"README.id.md":          {Data: []byte(other)},
		"README.md":             {Data: []byte(begin + "old\n" + endOfQuote + other)},
		"bench/results/demo.md": {Data: []byte("old")},
	})
	if err != nil {
		t.Fatal(err)
	}
	suite := Suite{
		Name: "demo", Doc: "What\nit is.", Chart: func(Set) string { return "<svg/>" },
		Summary: Summary{Conditions: "One\nkey.", Peers: []string{"ours"}, Columns: []Column{{"time", "hot", "ns"}}},
	}
	set := Set{
		{"hot", "ours", "ns", 30, "alone"}, {"hot", "ours", "ns", 20, "alone"}, {"hot", "ours", "ns", 21, "alone"},
		{"cold", "theirs", "ns", 1, ""}, {"cold", "theirs", "ns", 4, ""}, {"hot", "theirs", "allocs", 9, ""},
	}
	if err := suite.Publish(root, Meta{"abc", []string{"a fact"}}, set); err != nil {
		t.Fatal(err)
	}
	const summary = "One key.\n\n|  | time |\n|---|--:|\n| ours | 21 |\n"
	const source = "\n[Measured at abc](bench/results/demo.md).\n"
	const details = `
## All results

What it is.

A cell has the median and the range of the rounds.

| ns | hot | cold |
|---|--:|--:|
| ours | 21 (20–30) | – |
| theirs | – | 2.5 (1–4) |

| allocs | hot |
|---|--:|
| theirs | 9 |

- ours: alone
`
	for name, want := range map[string]string{
		"README.id.md":           other,
		"README.md":              begin + summary + source + endOfQuote + other,
		"bench/results/demo.svg": "<svg/>",
		"bench/results/demo.md":  "# Results of `demo` at commit abc\n\n- a fact\n\n" + summary + details,
	} {
		got, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, name, string(got), want)
	}
}

func TestAPageOfOneRoundClaimsNoRange(t *testing.T) {
	page := Suite{Name: "demo"}.Page(Meta{}, Set{{"hot", "ours", "ns", 30, ""}, {"cold", "ours", "ns", 20, ""}})
	expect.Equal(t, "the page speaks of a range", strings.Contains(page, "range"), false)
}

func TestOnlyATimedSuiteHasRoundsAndALoad(t *testing.T) {
	for _, virtual := range []bool{false, true} {
		facts := strings.Join(Suite{VirtualTime: virtual}.Describe(t.Context(), ".", 3).Facts, "\n")
		expect.Equal(t, "rounds in "+facts, strings.Contains(facts, "rounds: 3"), !virtual)
		expect.Equal(t, "load in "+facts, strings.Contains(facts, "load average"), !virtual)
	}
}

func TestWrapFillsOnlyProse(t *testing.T) {
	full := strings.Repeat("µ", width-2)
	for text, want := range map[string]string{
		"a\nb\n\nc\n":                 "a b\n\nc\n",
		full + " a b":                 full + " a\nb",
		full + " 1\u00a0000":          full + "\n1\u00a0000",
		"- " + full + " a\n  b\n- c":  "- " + full + "\n  a b\n- c",
		"- a\n\n" + full + " bc":      "- a\n\n" + full + "\nbc",
		"# " + full + " a\nb":         "# " + full + " a\nb",
		"| " + full + " a |\n|---|\n": "| " + full + " a |\n|---|\n",
	} {
		expect.Equal(t, text, wrap(text), want)
	}
}

func TestNumber(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 0.0004: "0.000", -0.0001: "0.000", 0.001: "0.001", 0.01234: "0.012",
		1: "1", 14.16: "14.2", 123.4: "123", 9999: "9999", 12345678: "12\u00a0345\u00a0678", 123456: "123\u00a0456",
		-12345: "-12\u00a0345", -123456: "-123\u00a0456",
		math.Inf(1): "–"} {
		if got := number(v); got != want {
			t.Errorf("number(%v) = %q, want %q", v, got, want)
		}
	}
}
