package config

import (
	"maps"
	"strings"
	"testing"
)

func TestCostsOfRoutes(t *testing.T) {
	want := map[string]int64{"/export": 100, "/search/*": 5, "/free": 0}
	const inline = "limits: [{name: api, rate: 200/min, costs: {\"/export\": 100, \"/search/*\": 5, /free: 0}}]\n"
	const block = "limits:\n  - name: api\n    costs:\n      /export: 100\n      /search/*: 5\n      \"/free\": 0\n" +
		"    rate: 200/min\n"
	for name, doc := range map[string]string{"inline": inline, "block": block} {
		cfg, err := Merge(&Document{"f.yaml", []byte(doc)}, nil, nil)
		if err != nil || !maps.Equal(cfg.Limits[0].Costs, want) {
			t.Errorf("%s: %+v, %v; want %v", name, cfg.Limits, err, want)
		}
	}
	compact := "api=200/min,costs=/export:100 | /search/*:5|/free:0,burst=150"
	cfg, err := Merge(nil, []string{"JATAH_LIMITS=" + compact}, nil)
	if err != nil || !maps.Equal(cfg.Limits[0].Costs, want) || cfg.Limits[0].Burst != 150 {
		t.Errorf("a variable: %+v, %v; want %v", cfg.Limits, err, want)
	}
	one := "limits: [{name: api, rate: 200/min, costs: {\"/a:b\": 3}}]\n"
	if cfg, err := Merge(&Document{"f.yaml", []byte(one)}, nil, nil); err != nil || cfg.Limits[0].Costs["/a:b"] != 3 {
		t.Errorf("a colon in a route: %+v, %v", cfg.Limits, err)
	}
	for _, none := range []string{"", "    costs:\n", "    costs: {}\n"} {
		cfg, err := Merge(&Document{"f.yaml", []byte("limits:\n  - name: api\n    rate: 200/min\n" + none)}, nil, nil)
		if err != nil || len(cfg.Limits[0].Costs) != 0 {
			t.Errorf("%q: %+v, %v", none, cfg.Limits, err)
		}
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
		{"a star inside", "\n      /a/*/b: 1\n",
			[]string{`f.yaml:6:15: limits[0].costs./a/*/b:`}},
		{"no route", "\n      \"\": 1\n",
			[]string{`f.yaml:6:11: limits[0].costs.:`}},
		{"twice", "\n      /a: 1\n      /a: 2\n",
			[]string{`f.yaml:7:7: limits[0].costs./a: ... line 6 of f.yaml`}},
		{"above the burst", "\n      /a: 20\n      /b: 21\n      /c: 22\n", []string{
			`f.yaml:7:11: limits[0].costs./b:`,
			`f.yaml:8:11: limits[0].costs./c:`,
		}},
		{"a number too large", "\n      /a: 99999999999999999999\n", []string{`f.yaml:6:11: limits[0].costs./a:`}},
		{"larger than any burst", "\n      /a: 9000000000000000000\n",
			[]string{`f.yaml:6:11: limits[0].costs./a:`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			doc := "limits:\n  - name: api\n    rate: 5/s\n    burst: 20\n    costs:" + c.costs
			_, err := Merge(&Document{"f.yaml", []byte(doc)}, nil, nil)
			expectProblems(t, err, c.want...)
		})
	}
	for compact, want := range map[string]string{
		"api=5/s,costs=/a":             `--limit: limits.api.costs:`,
		"api=5/s,costs=/a:x":           `--limit: limits.api.costs:`,
		"api=5/s,costs=/a:1|/a:2":      `--limit: limits.api.costs:`,
		"api=5/s,costs=/a:6":           `--limit: limits.api:`,
		"api=5/s,burst=9,costs=/a*b:6": `--limit: limits.api:`,
	} {
		_, err := Merge(nil, nil, []Setting{{"--limit", "limits", compact}})
		expectProblems(t, err, want)
	}
}

// YAML takes a bare star for an alias; in quotes it is a route.
func TestAStarAloneNeedsQuotes(t *testing.T) {
	for costs, want := range map[string]string{
		`{"*": 2}`: "", "{*: 2}": "f.yaml:4:13: this is not YAML", "\n      *: 2\n": "f.yaml:5:10: this is not YAML",
	} {
		cfg, err := Merge(&Document{"f.yaml", []byte("limits:\n  - name: api\n    rate: 5/s\n    costs: " + costs)},
			nil, nil)
		switch {
		case want == "" && (err != nil || cfg.Limits[0].Costs["*"] != 2):
			t.Errorf("%q: %+v, %v; want cost 2 for every route", costs, cfg.Limits, err)
		case want != "" && (err == nil || !strings.HasPrefix(err.Error(), want)):
			t.Errorf("%q: %v; want %s", costs, err, want)
		}
	}
}
