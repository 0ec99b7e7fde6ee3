package config

import (
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

const anchoredFile = `
limits:
  - &api
    name: api
    rate: &slow 5/min
    mode: strict
    plans: &plans {pro: {rate: 10/s}}
  - <<: *api
    name: login
    mode: split
  - {name: search, <<: [{rate: 9/s}, *api]}
  - {name: export, rate: *slow, plans: *plans}
edge:
  rules:
    - name: a
      path: &paths
        - /a
        - /b
      limits: [&use {limit: api, key: address}]
    - {name: b, not: {path: *paths}, limits: [{<<: *use, limit: login}, *use]}
`

func TestAnchorsMeanTheSameAsTheirValuesWrittenOut(t *testing.T) {
	const writtenOut = `
limits:
  - {name: api, rate: 5/min, mode: strict, plans: {pro: {rate: 10/s}}}
  - {name: login, rate: 5/min, mode: split, plans: {pro: {rate: 10/s}}}
  - {name: search, rate: 9/s, mode: strict, plans: {pro: {rate: 10/s}}}
  - {name: export, rate: 5/min, plans: {pro: {rate: 10/s}}}
edge:
  rules:
    - {name: a, path: [/a, /b], limits: [{limit: api, key: address}]}
    - {name: b, not: {path: [/a, /b]}, limits: [{limit: login, key: address}, {limit: api, key: address}]}
`
	expect.Equal(t, "configuration", mustMerge(t, anchoredFile), mustMerge(t, writtenOut))
}

func TestErrorsWithAnchorsHaveTheirPlace(t *testing.T) {
	for name, c := range map[string]struct{ file, want string }{
		"no anchor":            {"node: *a\n", "f.yaml:1:7: "},
		"a value in itself":    {"limits: &a [*a]\n", "f.yaml:1:13: "},
		"a merge of no group":  {"node: &a n1\ncluster: {<<: *a}\n", "f.yaml:2:15: "},
		"a wrong type":         {"node: &a n1\nmax_keys: *a\n", "f.yaml:2:11: max_keys:"},
		"a merged wrong field": {"cluster: &a {name: c}\ntls: {<<: *a}\n", "f.yaml:1:14: tls.name:"},
		"one limit twice": {"limits:\n- &a {name: a, rate: 1/s}\n- *a\n",
			"f.yaml:3:3: limits.a: ... line 2 of f.yaml"},
		"aliases that multiply": {
			"a: &a [x]\n" + strings.Repeat("b: &b [*a, *a, *a, *a, *a, *a, *a, *a, *a, *a]\n"+
				"a: &a [*b, *b, *b, *b, *b, *b, *b, *b, *b, *b]\n", 50), "f.yaml:7:"},
		"aliases for more than a file may hold": {
			"a: &a {" + strings.Repeat("unknown: 1, ", 1000) + "}\nlimits: [" + strings.Repeat("*a, ", 400) + "]\n",
			"f.yaml:2:"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := mergeFile(c.file)
			expectProblems(t, err, c.want)
		})
	}
}
