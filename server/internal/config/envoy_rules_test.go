package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core/registry"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/server/internal/envoy/rules"
)

const shop = `domain: shop
descriptors:
  - {key: user, value: alice, rate_limit: {unit: minute, requests_per_unit: 50}}
  - {key: user, value: al*, rate_limit: {unit: minute, requests_per_unit: 20}}
  - {key: user, value: alf*, rate_limit: {unit: minute, requests_per_unit: 30}}
  - {key: user, value: admin}
  - {key: user, value: root, rate_limit: {unlimited: true}}
  - {key: user, value: new, shadow_mode: true, rate_limit: {unit: minute, requests_per_unit: 2}}
  - key: user
    rate_limit: {unit: minute, requests_per_unit: 10}
    descriptors:
      - key: path
        quota_mode: true
        rate_limit: {unit: day, requests_per_unit: 0, name: paths, replaces: [{name: other}]}
  - key: file
    value: img/*
    share_threshold: true
    descriptors:
      - {key: user, rate_limit: {unit: hour, requests_per_unit: 7}}
  - {key: api_key, hashed: false, rate_limit: {limit: api, plan: pro}}
  - {key: team_id, rate_limit: {unit: second, requests_per_unit: 4294967295}}
`

func parseEnvoy(t testing.TB, text string) *rules.Set {
	t.Helper()
	set, err := rules.Parse(rules.File{Name: "f.yaml", Data: []byte(text)})
	if err != nil {
		t.Fatal(err)
	}
	return set
}

// entries reads "user=alice,path=/".
func envoyEntries(text string) (list []rules.Entry) {
	for entry := range strings.SplitSeq(text, ",") {
		key, value, _ := strings.Cut(entry, "=")
		list = append(list, rules.Entry{Key: key, Value: value})
	}
	return list
}

func envoyWindow(limit string, count uint32, unit rules.Unit, key ...string) rules.Match {
	return rules.Match{Kind: rules.Window, Limit: limit, Key: jatah.Key(key...), Count: count, Unit: unit}
}

func TestEnvoyMatch(t *testing.T) {
	const users = "envoy:shop:user:minute"
	shadow := envoyWindow(users+":shadow", 2, rules.Minute, "new")
	shadow.Shadow = true
	paths := envoyWindow("envoy:shop:user.path:day", 0, rules.Day, "bob", "/")
	paths.Quota = true
	paths.Name = "paths"
	paths.Replaces = []string{"other"}

	set := parseEnvoy(t, shop)
	for text, want := range map[string]rules.Match{
		"user=alice":          envoyWindow(users, 50, rules.Minute, "alice"),
		"user=al":             envoyWindow(users, 20, rules.Minute, "al"),
		"user=alfred":         envoyWindow(users, 20, rules.Minute, "alfred"), // the first wildcard, not the longest
		"user=bob":            envoyWindow(users, 10, rules.Minute, "bob"),
		"user=admin":          {},
		"user=root":           {Kind: rules.Unlimited},
		"user=new":            shadow,
		"user=bob,path=/":     paths,
		"user=alice,path=/":   {}, // no way back to the key without a value
		"user=bob,path=/,x=y": {},
		"path=/":              {},
		"file=img/a":          {},
		"file=img/a,user=bob": envoyWindow("envoy:shop:file.user:hour", 7, rules.Hour, "img/*", "bob"),
		"api_key=k":           {Kind: rules.Named, Limit: "api", Plan: "pro", Key: "k"},
		"team=id":             {}, // a value cannot select the rule of another key
		"user_root=x":         {},
	} {
		expect.Equal(t, "match of "+text, set.Match("shop", envoyEntries(text), nil), want)
	}
}

func TestEnvoyWildcards(t *testing.T) {
	for _, c := range []struct{ pattern, matches, misses string }{
		{"*.shop.example", "eu.shop.example .shop.example", "shop.example eu.shop.example.org"},
		{"/orders/*/refund", "/orders/7/refund /orders/7/8/refund /orders//refund", "/orders/refund /orders/7"},
		{"/v*/files/*", "/v2/files/a /v/files/", "/v2/file/a x/v2/files/a"},
		{"a*b**b*a", "abba a-b-b-a", "aba a"},
	} {
		set := parseEnvoy(t, "domain: d\ndescriptors:\n- {key: k, value: '"+c.pattern+
			"', share_threshold: true, rate_limit: {unit: day}}")
		for values, want := range map[string]string{c.matches: c.pattern, c.misses: ""} {
			for value := range strings.FieldsSeq(values) {
				if got := set.Match("d", envoyEntries("k="+value), nil).Key; got != want {
					t.Errorf("%s under %s has the key %q, want %q", value, c.pattern, got, want)
				}
			}
		}
	}
}

func TestInEnvoyRulesWithoutEffectGetAWarning(t *testing.T) {
	for descriptors, want := range map[string]string{
		"{key: k, metadata: {a: {b: [1.5]}}, RATE}, {key: j, metadata: {}, RATE}":                  "no dynamic metadata",
		"{key: k, detailed_metric: true, value_to_metric: false, RATE}":                            "jatah top",
		"{key: k, shadow_mode: true, descriptors: [{key: j, RATE}]}":                               "do not inherit",
		"{key: k, quota_mode: true, rate_limit: {unlimited: true}}":                                "without a limit",
		"{key: k, rate_limit: {unlimited: true, requests_per_unit: 5}}":                            "unlimited rule",
		"{key: k, rate_limit: {unit: day, replaces: [{name: typo}]}}":                              `named "typo"`,
		"{key: k, value: 'a*', RATE}, {key: k, value: 'ab*c', RATE}":                               "takes precedence",
		"{key: k, RATE}, {key: k, value: '*', RATE}":                                               "takes precedence",
		"{key: k, value: v}, {key: j, RATE}":                                                       "no rate_limit",
		"{key: k, value: v}, {key: k, value: 'ab*c'}, {key: k, value: 'a*', RATE}, {key: k, RATE}": "",
	} {
		list := strings.ReplaceAll(descriptors, "RATE", "rate_limit: {unit: day}")
		got := parseEnvoy(t, "domain: d\ndescriptors: ["+list+"]").Warnings()
		if len(got) != min(1, len(want)) || !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("%s: %v, want %q", descriptors, got, want)
		}
	}
}

func TestInEnvoyShadowModeThatSwitchesOffARuleGetsAWarning(t *testing.T) {
	const trial = "{key: k, value: ab, shadow_mode: true, rate_limit: {unit: day, replaces: [{name: old}]}}"
	for other, want := range map[string]bool{
		"{key: k, rate_limit: {unit: day}}":                               true,
		"{key: k, value: 'a*', rate_limit: {unit: day}}":                  true,
		"{key: j, rate_limit: {unit: day, name: old}}":                    true,
		"{key: k, value: 'b*', rate_limit: {unit: day}}":                  false,
		"{key: k, rate_limit: {unlimited: true}}":                         false,
		"{key: k, shadow_mode: true, rate_limit: {unit: day, name: old}}": false,
	} {
		got := parseEnvoy(t, "domain: d\ndescriptors: ["+trial+", "+other+"]").Warnings()
		expect.Equal(t, other, strings.Contains(fmt.Sprint(got), "switches off"), want)
	}
}

func TestInEnvoyADescriptorWithItsOwnRate(t *testing.T) {
	set := parseEnvoy(t, shop)
	for _, c := range []struct {
		domain, entries string
		unit            rules.Unit
		want            rules.Match
	}{
		{"shop", "user=root", rules.Minute, envoyWindow("envoy:shop:user:minute", 8, rules.Minute, "root")},
		{"shop", "user=bob", rules.Year, envoyWindow("envoy:shop:year", 8, rules.Year, "user", "bob")},
		{"shop", "a=1,b=2", rules.Minute, envoyWindow("envoy:shop:minute", 8, rules.Minute, "a", "1", "b", "2")},
		{"shop", "user=bob", 0, rules.Match{Kind: rules.BadUnit}},
		{"shop", "user=bob", 99, rules.Match{Kind: rules.BadUnit}},
		{"other", "user=bob", rules.Minute, rules.Match{}},
	} {
		got := set.Match(c.domain, envoyEntries(c.entries), &rules.Rate{Count: 8, Unit: c.unit})
		expect.Equal(t, "match of "+c.entries+" in "+c.domain, got, c.want)
	}
}

func TestInEnvoyEmptyAndLongValuesHaveKeysOfTheirOwn(t *testing.T) {
	set := parseEnvoy(t, shop)
	long := strings.Repeat("x", 5000)
	seen := map[string]bool{}
	for _, value := range []string{"", "\x00", "\x00\x00", long, long + "y", long[:jatah.MaxKey]} {
		key := set.Match("shop", envoyEntries("user="+value), nil).Key
		if !validKey(key) || seen[key] {
			t.Errorf("the value %.20q has the key %.80q, want a valid key of its own", value, key)
		}
		seen[key] = true
	}
}

// Otherwise a client could escape the block of its address with a long path.
func TestInEnvoyALongKeyKeepsItsAddress(t *testing.T) {
	set := parseEnvoy(t, "{domain: d, descriptors: [{key: remote_address, descriptors: "+
		"[{key: path, rate_limit: {unit: minute, requests_per_unit: 1}}]}]}")
	key := set.Match("d", []rules.Entry{
		{Key: "remote_address", Value: "192.0.2.1"}, {Key: "path", Value: strings.Repeat("x", 5000)},
	}, nil).Key
	if !validKey(key) || !strings.HasSuffix(key, "192.0.2.1") {
		t.Errorf("the key is %.120q, want a valid one with the address", key)
	}
}

func TestInEnvoyACredentialMustBeHashedOrPlain(t *testing.T) {
	const limit = "rate_limit: {unit: minute, requests_per_unit: 1}"
	for descriptors, want := range map[string]string{
		"{key: api_key, " + limit + "}":                                         "write hashed: true beside key: api_key",
		"{key: Authorization, descriptors: [{key: path, " + limit + "}]}":       "beside key: Authorization",
		"{key: api_key, hashed: true}, {key: api_key, value: a, hashed: false}": "make them agree",
		"{key: api_key, rate_limit: {hashed: true, unit: day}}":                 `no field "hashed"`,
	} {
		_, got := rules.Parse(rules.File{Name: "d.yaml", Data: []byte("{domain: d, descriptors: [" + descriptors + "]}")})
		if !slices.ContainsFunc(got, func(p rules.Problem) bool { return strings.Contains(p.Text, want) }) {
			t.Errorf("%s: got %v, want %q", descriptors, got, want)
		}
	}

	set := parseEnvoy(t, "{domain: d, descriptors: [{key: api_key, hashed: true, "+limit+"}, {key: api_key, value: abc, "+
		limit+"}, {key: session, hashed: true}, {key: token_class, hashed: false, "+limit+"}]}")
	const digest = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad" // of abc
	keyOf := func(key string, own *rules.Rate) string {
		return set.Match("d", []rules.Entry{{Key: key, Value: "abc"}}, own).Key
	}
	own := &rules.Rate{Count: 1, Unit: rules.Minute}
	got := []string{keyOf("api_key", nil), keyOf("api_key", own), keyOf("session", own), keyOf("token_class", nil)}
	if want := []string{digest, digest, jatah.Key("session", digest), "abc"}; !slices.Equal(got, want) {
		t.Errorf("the keys are %q, want %q", got, want)
	}
	if warnings := set.Warnings(); len(warnings) > 0 {
		t.Errorf("got the warnings %v", warnings)
	}
}

func validKey(key string) bool { return key != "" && len(key) <= jatah.MaxKey }

func TestInEnvoyALimitHasTheRateOfItsMostGeneralRule(t *testing.T) {
	limits := map[string]jatah.Limit{}
	for _, l := range parseEnvoy(t, shop).Limits() {
		limits[l.Name] = l
	}
	users := limits["envoy:shop:user:minute"]
	expect.Equal(t, "rate", users.Rate, jatah.PerMinute(10))
	expect.Equal(t, "algorithm", users.Algorithm, jatah.FixedWindow)
	expect.Equal(t, "dry run", users.DryRun, false)
	expect.Equal(t, "dry run in shadow_mode", limits["envoy:shop:user:minute:shadow"].DryRun, true)
}

// A node must accept every limit, and every count as a quota of that limit.
func TestInEnvoyEveryCountFitsEveryLimit(t *testing.T) {
	text := "domain: d\ndescriptors:\n"
	counts := []uint32{0, 1, 4294967295}
	for unit := rules.Second; unit <= rules.Week; unit++ {
		for _, count := range counts {
			text += fmt.Sprintf("- {key: %s%d, rate_limit: {unit: %[1]s, requests_per_unit: %[2]d}}\n", unit, count)
		}
	}
	set := parseEnvoy(t, text)
	node := testnode.Start(t, testnode.Config{}, set.Limits()...)
	for _, limit := range set.Limits() {
		for unit := rules.Second; unit <= rules.Week; unit++ {
			if unit.Duration() != limit.Rate.Per {
				continue
			}
			for _, count := range counts {
				base, _ := node.Lookup(limit.Name)
				limiter, err := base.With(jatah.Quota{Rate: rules.Rate{Count: count, Unit: unit}.Jatah()})
				if err != nil {
					t.Errorf("%s with %d: %v", limit.Name, count, err)
					continue
				}
				if d := limiter.Take(t.Context(), fmt.Sprint(count), 1); d.OK != (count > 0) {
					t.Errorf("%s with %d: %+v", limit.Name, count, d)
				}
			}
		}
	}
}

func TestInEnvoyDifferentPathsHaveDifferentNames(t *testing.T) {
	const rate = "rate_limit: {unit: minute, requests_per_unit: 1}"
	long := strings.Repeat("k", 70)
	text := fmt.Sprintf("domain: d\ndescriptors:\n- {key: a, descriptors: [{key: b, %s}]}\n", rate)
	keys := []string{"a.b", "a b", "a_b", "a:b", "é", "minute", long, long + "2"}
	for _, key := range keys {
		text += fmt.Sprintf("- {key: %q, value: secret, %s}\n", key, rate)
	}
	set := parseEnvoy(t, text)
	if err := registry.CheckLimits(testnode.Specs(set.Limits())...); err != nil {
		t.Error(err)
	}
	seen := map[string]bool{}
	for _, r := range set.Rules() {
		if seen[r.Limit] || strings.Contains(r.Limit, "secret") {
			t.Errorf("%v has the limit %s", r.Entries, r.Limit)
		}
		seen[r.Limit] = true
	}
}

func TestEnvoyVariantsOfYAML(t *testing.T) {
	set := parseEnvoy(t, `%YAML 1.1
---
domain: 5
descriptors:
  - {key: k, value: 007, rate_limit: &rate {unit: MINUTE, requests_per_unit: 1_000}}
  - {key: k, value: True, rate_limit: *rate}
  - {key: k, value: hex, rate_limit: {<<: *rate, requests_per_unit: 0x10}}
  - {key: k, value: none, rate_limit: {unit: Week}, shadow_mode: no, descriptors: null}
  - key: k
    value: free
    rate_limit:
  - {key: k, value: "", rate_limit: {unit: year, requests_per_unit: 3}, detailed_metric: yes}
`)
	for value, want := range map[string]rules.Rate{
		"007": {Count: 1000, Unit: rules.Minute}, "True": {Count: 1000, Unit: rules.Minute},
		"hex": {Count: 16, Unit: rules.Minute}, "none": {Unit: rules.Week}, "free": {},
		"7": {Count: 3, Unit: rules.Year},
	} {
		if m := set.Match("5", envoyEntries("k="+value), nil); m.Count != want.Count || m.Unit != want.Unit {
			t.Errorf("%s: %+v, want %+v", value, m, want)
		}
	}
}

func TestInEnvoyFieldsWithoutEffectGetAWarning(t *testing.T) {
	set := parseEnvoy(t, `domain: d
descriptors:
  - key: k
    rate_limit:
      unit: hour
      unit: day
      shadow_mode: true
---
domain: e
`)
	var lines []int
	for _, w := range set.Warnings() {
		lines = append(lines, w.Place.Line)
	}
	slices.Sort(lines)
	expect.Equal(t, "lines with warnings", lines, []int{6, 7, 9})
	expect.Equal(t, "match", set.Match("d", envoyEntries("k=v"), nil), envoyWindow("envoy:d:k:day", 0, rules.Day, "v"))
}

func TestEnvoyValidationErrors(t *testing.T) {
	for descriptor, want := range map[string]string{
		"{value: v}":                                                        "has no key",
		"{key: k, value: 1.5}":                                              "quoted",
		"{key: k, limit: api}":                                              `no field "limit"`,
		"{key: k, shadow_mode: 1}":                                          "true or false",
		"{key: k, share_threshold: true}":                                   "with a *",
		"{key: k, metadata: blue}":                                          "write a group",
		"{key: k, descriptors: {key: j}}":                                   "write a list",
		"{key: k, descriptors: [{key: a}, {key: a}]}":                       "already at f.yaml:3:",
		"{key: k, rate_limit: {}}":                                          "has no unit",
		"{key: k, rate_limit: 5}":                                           "write a group",
		"{key: k, rate_limit: {unit: minutes}}":                             "write second, minute",
		"{key: k, rate_limit: {unit: day, unlimited: true}}":                "remove unit or unlimited",
		"{key: k, rate_limit: {unit: day, limit: api}}":                     "its own rate",
		"{key: k, rate_limit: {unit: day, plan: pro}}":                      "belongs to a limit",
		"{key: k, rate_limit: {unit: day, replaces: [{}]}}":                 "has no name",
		"{key: k, rate_limit: {unit: day, replaces: [a]}}":                  "write a group",
		"{key: k, rate_limit: {unit: day, requests_per_unit: -1}}":          "whole number",
		"{key: k, rate_limit: {unit: day, requests_per_unit: '5'}}":         "whole number",
		"{key: k, rate_limit: {unit: day, requests_per_unit: 4294967296}}":  "whole number",
		"{key: k, rate_limit: {unit: day, name: a, replaces: [{name: a}]}}": "replaces itself",
		"*absent": "no anchor",
	} {
		_, problems := rules.Parse(rules.File{Name: "f.yaml", Data: []byte("domain: d\ndescriptors:\n- " + descriptor)})
		if len(problems) != 1 || problems[0].Place.Line != 3 || !strings.Contains(problems[0].Text, want) {
			t.Errorf("%s: got %v, want only %q in line 3", descriptor, problems, want)
		}
	}
}

func TestEnvoySeveralFiles(t *testing.T) {
	a := rules.File{Name: "a", Data: []byte(shop)}
	b := rules.File{Name: "b", Data: []byte("{domain: shop, descriptors: [{key: b, rate_limit: {unlimited: true}}]}")}
	set, err := rules.Parse(a, b)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"user=root", "b=1"} {
		expect.Equal(t, "kind of "+text, set.Match("shop", envoyEntries(text), nil).Kind, rules.Unlimited)
	}
	_, problems := rules.Parse(b, rules.File{Name: "empty"}, b, rules.File{Name: "c", Data: []byte("descriptors: []")})
	if len(problems) != 3 {
		t.Errorf("want a validation error in each of three files: %v", problems)
	}
}

func exactValues(n int) string {
	var text strings.Builder
	text.WriteString("domain: d\ndescriptors:\n")
	for i := range n {
		fmt.Fprintf(&text, "  - key: user\n    value: u%d\n", i)
		fmt.Fprintf(&text, "    rate_limit:\n      unit: minute\n      requests_per_unit: %d\n", i)
	}
	return text.String()
}

func TestInEnvoyManyExactValuesShareOneLimit(t *testing.T) {
	set := parseEnvoy(t, exactValues(scale.Pick(1000, 10_000)))
	expect.Equal(t, "limits", len(set.Limits()), len(parseEnvoy(t, exactValues(1)).Limits()))
	expect.Equal(t, "count of u999", set.Match("d", envoyEntries("user=u999"), nil).Count, 999)
}

func BenchmarkEnvoyParse(b *testing.B) {
	text := exactValues(10_000)
	for b.Loop() {
		parseEnvoy(b, text)
	}
}

func BenchmarkEnvoyMatch(b *testing.B) {
	for _, n := range []int{10, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			set := parseEnvoy(b, exactValues(n))
			descriptor := envoyEntries("user=u9")
			b.ReportAllocs()
			for b.Loop() {
				set.Match("d", descriptor, nil)
			}
		})
	}
}

// checkMatch requires that a node could decide the match.
func checkMatch(t *testing.T, set *rules.Set, m rules.Match) {
	t.Helper()
	counted := m.Kind == rules.Window || m.Kind == rules.Named
	if counted && !validKey(m.Key) {
		t.Errorf("a bad key: %+v", m)
	}
	fits := func(l jatah.Limit) bool { return l.Name == m.Limit && l.Rate.Per == m.Unit.Duration() }
	if m.Kind == rules.Window && !slices.ContainsFunc(set.Limits(), fits) {
		t.Errorf("no limit fits %+v", m)
	}
}

func FuzzEnvoyParse(f *testing.F) {
	f.Add(shop)
	f.Add("domain: &d a b\ndescriptors:\n- &x {key: *d, rate_limit: {unit: year}}\n- <<: *x\n  value: |\n    v\n")
	f.Fuzz(func(t *testing.T, text string) {
		set, err := rules.Parse(rules.File{Name: "f", Data: []byte(text)})
		if err != nil {
			return
		}
		if err := registry.CheckLimits(testnode.Specs(set.Limits())...); err != nil {
			t.Error(err)
		}
		for _, r := range set.Rules() {
			checkMatch(t, set, set.Match(r.Domain, r.Entries, nil))
		}
	})
}

func FuzzEnvoyMatch(f *testing.F) {
	set := parseEnvoy(f, shop)
	f.Add("user=bob,path=/", "file=img/a,user=", int32(2))
	f.Add("team=id", "team_id=id", int32(1))
	f.Fuzz(func(t *testing.T, a, b string, unit int32) {
		own := &rules.Rate{Count: 1, Unit: rules.Unit(unit)}
		checkMatch(t, set, set.Match("shop", envoyEntries(a), nil))
		one := set.Match("shop", envoyEntries(a), own)
		other := set.Match("shop", envoyEntries(b), own)
		checkMatch(t, set, one)
		sameCount := one.Kind == rules.Window && one.Limit == other.Limit && one.Key == other.Key
		if sameCount && !slices.Equal(envoyEntries(a), envoyEntries(b)) {
			t.Errorf("%q and %q share a count", a, b)
		}
	})
}
