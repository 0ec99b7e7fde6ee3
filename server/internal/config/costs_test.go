package config

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestCostsOfRoutes(t *testing.T) {
	for costs, want := range map[string]map[string]int64{
		"\n      /export: 100\n      /search/*: 5\n      \"/free\": 0": {"/export": 100, "/search/*": 5, "/free": 0},
		` {"/a:b": 3}`: {"/a:b": 3},
		` {"*": 2}`:    {"*": 2},
		" {}":          nil,
		"":             nil,
	} {
		cfg := mustMerge(t, "limits:\n  - name: api\n    costs:"+costs+"\n    rate: 200/min\n")
		expect.Equal(t, "costs:"+costs, cfg.Limits[0].Costs, want)
	}
}

func TestErrorsInCostsAreRejectedAtTheirPlace(t *testing.T) {
	for _, c := range []struct {
		name, costs string // what follows costs: in the fourth line of a limit with burst 20
		want        []string
	}{
		{"a list", " [5]", []string{`f.yaml:5:12: limits[0].costs:`}},
		{"a number", " 5", []string{`f.yaml:5:12: limits[0].costs:`}},
		{"several at once", "\n      /a: -1\n      /b: many\n      /c: 1.5\n      /d: 2\n      /e:\n", []string{
			`f.yaml:6:11: limits[0].costs./a:`,
			`f.yaml:7:11: limits[0].costs./b:`,
			`f.yaml:8:11: limits[0].costs./c:`,
			`f.yaml:10:`,
		}},
		{"a star inside", "\n      /a/*/b: 1\n", []string{`f.yaml:6:15: limits[0].costs./a/*/b:`}},
		{"no route", "\n      \"\": 1\n", []string{`f.yaml:6:11: limits[0].costs.:`}},
		{"twice", "\n      /a: 1\n      /a: 2\n", []string{`f.yaml:7:7: limits[0].costs./a: ... line 6 of f.yaml`}},
		{"above the burst", "\n      /a: 20\n      /b: 21\n      /c: 22\n", []string{
			`f.yaml:7:11: limits[0].costs./b:`,
			`f.yaml:8:11: limits[0].costs./c:`,
		}},
		{"a number too large", "\n      /a: 99999999999999999999\n", []string{`f.yaml:6:11: limits[0].costs./a:`}},
		{"larger than any burst", "\n      /a: 9000000000000000000\n", []string{`f.yaml:6:11: limits[0].costs./a:`}},
		// YAML takes a bare star for an alias.
		{"a bare star", " {*: 2}", []string{"f.yaml:5:14: this is not YAML"}},
		{"a bare star in a block", "\n      *: 2\n", []string{"f.yaml:6:8: this is not YAML"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			doc := "limits:\n  - name: api\n    rate: 5/s\n    burst: 20\n    costs:" + c.costs
			_, err := mergeFile(doc)
			expectProblems(t, err, c.want...)
		})
	}
}
