package config

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/middleware"
)

const edgeFile = `
limits:
  - {name: api, rate: 100/min, plans: {pro: {rate: 1000/min}}}
  - {name: address, rate: 10/min}
trusted_proxies: [10.0.0.0/8, "::1", loopback]
client_header: Forwarded
ipv6_prefix: 56
edge:
  account_header: X-User
  fail_open: true
  response: {legacy: true, jitter: 5s}
  rules:
    - name: health
      path: /health
      exempt: true
    - name: api
      for: authenticated
      path: [/api/*, /v2/*/list]
      method: [GET, POST]
      header: [X-Api-Key, X-Env=test]
      cookie: sid
      not: {path: /api/status}
      limits:
        - {limit: api, key: [account, header:X-Api-Key, "text:a b"], plan: pro, cost: 7}
        - {limit: address, key: address, cost: {query: rows, per: 500, min: 2, max: 10, missing: 3}}
        - {limit: address, key: text:all, cost: {query: deep_scan, values: {"true": 5, "": 2}}}
      dry_run: true
      soft_limit: 0.8
      ban: {limit: address, after: 5, base: 2s, max: 1m, decay: 30s}
      response: {status: 503, ratelimit: false, x_ratelimit: false, reset: epoch,
        page: "<h1>Slow down</h1>", content_type: text/html}
    - {name: rest, for: everyone, limits: [{limit: api, key: [route, method, cookie:sid], plan: header:X-Plan}]}
`

func TestEveryFieldOfTheEdgeIsRead(t *testing.T) {
	want := &Edge{
		AccountHeader: "X-User", FailOpen: true,
		Response: &EdgeResponse{Legacy: true, Jitter: 5 * time.Second},
		Rules: []EdgeRule{
			{Name: "health", When: EdgeMatch{Path: []string{"/health"}}, Exempt: true},
			{
				Name: "api", For: "authenticated",
				When: EdgeMatch{
					Path: []string{"/api/*", "/v2/*/list"}, Method: []string{"GET", "POST"},
					Header: []string{"X-Api-Key", "X-Env=test"}, Cookie: []string{"sid"},
				},
				Not: EdgeMatch{Path: []string{"/api/status"}},
				Limits: []EdgeLimit{
					{Limit: "api", Key: []string{"account", "header:X-Api-Key", "text:a b"}, Plan: "pro",
						Cost: &EdgeCost{Tokens: 7}},
					{Limit: "address", Key: []string{"address"},
						Cost: &EdgeCost{Query: "rows", Per: 500,
							Bounds: middleware.Bounds{Min: 2, Max: 10, Missing: 3}}},
					{Limit: "address", Key: []string{"text:all"},
						Cost: &EdgeCost{Query: "deep_scan",
							Values: map[string]int64{"true": 5, "": 2}}},
				},
				DryRun:    true,
				SoftLimit: 0.8,
				Ban: &middleware.Ban{
					Limit: "address", After: 5, Base: 2 * time.Second, Max: time.Minute,
					Decay: 30 * time.Second,
				},
				Response: &EdgeResponse{
					Status: 503, RateLimit: new(false), XRateLimit: new(false), Reset: "epoch",
					Page: "<h1>Slow down</h1>", ContentType: "text/html",
				},
			},
			{Name: "rest", For: "everyone",
				Limits: []EdgeLimit{{Limit: "api", Key: []string{"route", "method", "cookie:sid"}, Plan: "header:X-Plan"}}},
		},
	}
	expect.Equal(t, "edge", mustMerge(t, edgeFile).Edge, want)
}

func TestTheEnvironmentBeatsTheEdgeOfTheFile(t *testing.T) {
	cfg := mustMerge(t, edgeFile, "JATAH_TRUSTED_PROXIES=192.0.2.1, private", "JATAH_EDGE_FAIL_OPEN=false")
	e := cfg.Edge
	expect.Equal(t, "trusted proxies", cfg.Node.TrustedProxies, []string{"192.0.2.1", "private"})
	expect.Equal(t, "client_header", cfg.Node.ClientHeader, "Forwarded")
	expect.Equal(t, "ipv6_prefix", cfg.Node.IPv6Prefix, 56)
	expect.Equal(t, "fail_open", e.FailOpen, false)
	expect.Equal(t, "rules", len(e.Rules), 3)
}

// withRule returns an edge section whose only rule has these fields.
func withRule(fields string) string { return "edge:\n  rules:\n    - {name: a, " + fields + "}\n" }

// withLimit is like withRule, for more fields of the rule's only limit.
func withLimit(fields string) string {
	return withRule("limits: [{limit: api, key: address, " + fields + "}]")
}

// invalidEdges are invalid edge sections, below two limits on the first two lines, and their problems.
var invalidEdges = []struct{ name, edge, want string }{
	{"a field that is none", "trusted_proxy: [10.0.0.1]\n",
		`f.yaml:3:1: trusted_proxy: ... did you mean "trusted_proxies"`},
	{"proxies in the edge", "edge: {trusted_proxies: [10.0.0.1]}\n", `f.yaml:3:8: edge.trusted_proxies: ... top level`},
	{"a field of the top level", "edge: {limits: []}\n", `f.yaml:3:8: edge.limits:`},
	{"a proxy that is none", "trusted_proxies: [10.0.0.1/8]\n", `f.yaml:3:18: trusted_proxies: ... 10.0.0.0/8`},
	{"everybody", "trusted_proxies: 0.0.0.0/0\n", `f.yaml:3:18: trusted_proxies: ... their number`},
	{"a number for forward auth", "trusted_proxies: 1\nedge: {rules: []}\n",
		`f.yaml:3:18: trusted_proxies: is a number ... who may call`},
	{"a header without trust", "client_header: CF-Connecting-IP\n", `f.yaml:3:16: client_header:`},
	{"a header with none", "client_header: CF-Connecting-IP\ntrusted_proxies: none\n", `f.yaml:3:16: client_header:`},
	{"an account without trust", "edge: {account_header: X-User}\n", `f.yaml:3:24: edge.account_header:`},
	{"a header that is none", "trusted_proxies: [private]\nedge: {account_header: \"X User\"}\n",
		`f.yaml:4:24: edge.account_header:`},
	{"a prefix too long", "ipv6_prefix: 129\n", `f.yaml:3:14: ipv6_prefix:`},
	{"rules that are no list", "edge: {rules: {name: a}}\n", `f.yaml:3:15: edge.rules:`},
	{"a rule that is empty", "edge:\n  rules:\n    -\n", `f.yaml:5:6: edge.rules[0]:`},
	{"a rule without a name", "edge:\n  rules:\n    - exempt: true\n", `f.yaml:5:7: edge.rules[0]:`},
	{"a name of two words", "edge:\n  rules:\n    - {name: a b, exempt: true}\n", `f.yaml:5:14: edge.rules[0].name: `},
	{"a name given twice", "edge:\n  rules:\n    - {name: a, exempt: true}\n    - {name: a, exempt: true}\n",
		`f.yaml:6:8: edge.rules[1].name: ... line 5 of f.yaml`},
	{"a rule that does nothing", withRule("path: /x"), `f.yaml:5:7: edge.rules[0]:`},
	{"exempt and used", withRule("exempt: true, limits: [{limit: api, key: address}]"),
		`f.yaml:5:17: edge.rules[0].exempt:`},
	{"exempt in dry run", withRule("exempt: true, dry_run: true"), `f.yaml:5:7: edge.rules[0]:`},
	{"for whom", withRule("for: anonymus, exempt: true"),
		`f.yaml:5:22: edge.rules[0].for: ... did you mean "anonymous"`},
	{"a path that is none", withRule("path: [/a, api], exempt: true"), `f.yaml:5:28: edge.rules[0].path:`},
	{"a star within", withRule("path: /img*, exempt: true"), `f.yaml:5:23: edge.rules[0].path:`},
	{"an escaped path", withRule("path: /a%20b, exempt: true"), `f.yaml:5:23: edge.rules[0].path: ... write "/a b"`},
	{"a path that is not clean", withRule("path: /a//b, exempt: true"),
		`f.yaml:5:23: edge.rules[0].path: ... write "/a/b"`},
	{"a method in small letters", withRule("method: get, exempt: true"), `f.yaml:5:25: edge.rules[0].method:`},
	{"a network with host bits", withRule("address: 10.0.0.1/8, exempt: true"),
		`f.yaml:5:26: edge.rules[0].address: ... write 10.0.0.0/8 for the network`},
	{"a host name", withRule("not: {address: [office]}, exempt: true"), `f.yaml:5:33: edge.rules[0].not.address:`},
	{"a parameter of no name", withRule("limits: [{limit: api, key: \"query:\"}]"),
		`f.yaml:5:44: edge.rules[0].limits[0].key: ... not a query parameter`},
	{"an empty list", withRule("path: [], exempt: true"), `f.yaml:5:23: edge.rules[0].path:`},
	{"not of nothing", withRule("not: [/x], exempt: true"), `f.yaml:5:22: edge.rules[0].not:`},
	{"not of two kinds", withRule("not: {path: /health, method: GET}, limits: [{limit: api, key: address}]"),
		`f.yaml:5:17: edge.rules[0].not: ... keep one kind`},
	{"not for whom", withRule("not: {for: anonymous}, exempt: true"), `f.yaml:5:23: edge.rules[0].not.for:`},
	{"a limit that is none", withRule("limits: [{limit: apo, key: address}]"),
		`f.yaml:5:34: edge.rules[0].limits[0].limit: ... did you mean "api"`},
	{"no limit", withRule("limits: [{key: address}]"), `f.yaml:5:26: edge.rules[0].limits[0]:`},
	{"no key", withRule("limits: [{limit: api}]"), `f.yaml:5:26: edge.rules[0].limits[0]:`},
	{"a part that is none", withRule("limits: [{limit: api, key: [addrss]}]"),
		`f.yaml:5:45: edge.rules[0].limits[0].key: ... did you mean "address"`},
	{"swapped prefix lengths", withRule("limits: [{limit: api, key: subnet:48/24}]"),
		`f.yaml:5:44: edge.rules[0].limits[0].key: ... 1 to 32 for IPv4`},
	{"a header of no name", withRule("limits: [{limit: api, key: \"header:\"}]"),
		`f.yaml:5:44: edge.rules[0].limits[0].key:`},
	{"a plan that is none", withLimit("plan: por"),
		`f.yaml:5:59: edge.rules[0].limits[0].plan: ... did you mean "pro"`},
	{"a cost that never passes", withLimit("cost: 51"), `f.yaml:5:59: edge.rules[0].limits[0].cost:`},
	{"requests in flight", withRule("limits: [{limit: jobs, key: address}]"),
		`f.yaml:5:34: edge.rules[0].limits[0].limit:`},
	{"a queue", withRule("limits: [{limit: mail, key: address}]"), `f.yaml:5:34: edge.rules[0].limits[0].limit:`},
	{"a charge afterwards", withLimit("after: 1"), `f.yaml:5:53: edge.rules[0].limits[0].after: ... middleware`},
	{"a cost by nothing", withLimit("cost: {per: 5}"), `f.yaml:5:59: edge.rules[0].limits[0].cost:`},
	{"a cost by a body", withLimit("cost: {body: rows}"),
		`f.yaml:5:60: edge.rules[0].limits[0].cost.body: ... middleware`},
	{"a cost in two ways", withLimit("cost: {query: q, per: 1, values: {a: 2}}"),
		`f.yaml:5:59: edge.rules[0].limits[0].cost:`},
	{"a cost that is no number",
		withLimit("cost: {query: q, values: {a: b}}"),
		`f.yaml:5:82: edge.rules[0].limits[0].cost.values.a:`},
	{"a table that never passes",
		withLimit("cost: {query: q, values: {a: 51}}"),
		`f.yaml:5:59: edge.rules[0].limits[0].cost:`},
	{"bounds that cross", withLimit("cost: {query: q, per: 5, min: 3, max: 2}"),
		`f.yaml:5:59: edge.rules[0].limits[0].cost:`},
	{"an invalid inline definition",
		withRule("limits: [{limit: 1/year, key: address}]"),
		`f.yaml:5:34: edge.rules[0].limits[0].limit:`},
	{"a ban of another limit",
		withRule("limits: [{limit: api, key: address}], ban: {limit: mail}"),
		`f.yaml:5:55: edge.rules[0].ban:`},
	{"a ban longer than the longest",
		withRule("limits: [{limit: api, key: address}], ban: {base: 1h, max: 1m}"),
		`f.yaml:5:60: edge.rules[0].ban:`},
	{"a soft limit of 1",
		withRule("limits: [{limit: api, key: address}], soft_limit: 1"),
		`f.yaml:5:67: edge.rules[0].soft_limit:`},
	{"a status that is no denial", "edge: {response: {status: 200}}\n", `f.yaml:3:27: edge.response.status:`},
	{"a status that asks for a password", "edge: {response: {status: 401}}\n", `f.yaml:3:27: edge.response.status:`},
	{"a type that is none", "edge: {response: {page: x, content_type: html/}}\n",
		`f.yaml:3:42: edge.response.content_type:`},
	{"a type of no page", "edge: {response: {content_type: text/plain}}\n", `f.yaml:3:18: edge.response:`},
	{"an empty page", "edge: {response: {page: ''}}\n", `f.yaml:3:25: edge.response.page:`},
	{"a reset that is none", "edge: {response: {reset: unix}}\n", `f.yaml:3:26: edge.response.reset:`},
	{"a response that is none", "edge: {response: 403}\n", `f.yaml:3:18: edge.response:`},
}

func TestEdgeErrorsHaveAPosition(t *testing.T) {
	const limits = "limits: [{name: api, rate: 10/min, plans: {pro: {rate: 50/min}}}, " +
		"{name: jobs, algorithm: concurrency, max: 3},\n" +
		" {name: mail, rate: 1/s, algorithm: leaky_bucket, queue: 5}]\n"
	for _, one := range invalidEdges {
		t.Run(one.name, func(t *testing.T) {
			_, err := mergeFile(limits + one.edge)
			expectProblems(t, err, one.want)
		})
	}
}
