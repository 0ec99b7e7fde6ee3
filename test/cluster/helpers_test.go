package cluster_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

// This file has the helpers that belong to no topic. The cluster itself is testnode.Cluster.

// simulate runs a test in virtual time, and in parallel with the others.
func simulate(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, test)
}

// simulateCase runs a subtest in virtual time.
func simulateCase(t *testing.T, name string, test func(t *testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// withNetwork is like simulate, with a cluster that has no nodes yet.
func withNetwork(t *testing.T, test func(t *testing.T, c *testnode.Cluster)) {
	simulate(t, func(t *testing.T) { test(t, testnode.NewCluster(t, scale.FirstSeed())) })
}

// withCluster is like simulate, with a cluster of ready peers.
func withCluster(t *testing.T, size int, cfg testnode.Config, test func(t *testing.T, c *testnode.Cluster)) {
	simulate(t, func(t *testing.T) { test(t, testnode.StartCluster(t, size, cfg)) })
}

// withChecked is like withCluster, for ready peers whose decisions under one limit are checked.
func withChecked(t *testing.T, size int, limit jatah.Limit, keys int, test func(cc *checked.Cluster)) {
	t.Parallel()
	checked.Run(t, limit, keys, func(cc *checked.Cluster) {
		cc.Start(size)
		test(cc)
	})
}

func withLimits(limits ...jatah.Limit) testnode.Config { return testnode.Config{Limits: limits} }

// must ends the test if a step has failed that it does not examine.
func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// ownerOf returns the host that owns a key, as the first node that runs knows.
func ownerOf(c *testnode.Cluster, limit, key string) int {
	return c.HostOf(limittest.OwnerOf(c.Nodes()[0], limit, key))
}

// keysOf returns so many keys of the limit "api" that a node owns. They are the prefix and a number.
func keysOf(node *jatah.Node, prefix string, count int) (keys []string) {
	for i := 0; len(keys) < count; i++ {
		if key := fmt.Sprint(prefix, i); limittest.OwnerOf(node, "api", key) == node.Name() {
			keys = append(keys, key)
		}
	}
	return keys
}

// findingsOf returns what one check of the doctor finds at a node.
func findingsOf(tb testing.TB, n *jatah.Node, check string) []inspect.Finding {
	tb.Helper()
	d, err := n.Inspect().Doctor(tb.Context())
	must(tb, err)
	return slices.DeleteFunc(d.Findings, func(f inspect.Finding) bool { return f.Check != check })
}

// problemsOf is like findingsOf, but leaves out the notes.
func problemsOf(tb testing.TB, n *jatah.Node, check string) []inspect.Finding {
	tb.Helper()
	return slices.DeleteFunc(findingsOf(tb, n, check), func(f inspect.Finding) bool { return f.Note })
}

// setLimitsAt replaces the own limits of the nodes.
func setLimitsAt(t *testing.T, nodes []*jatah.Node, limits ...jatah.Limit) {
	t.Helper()
	for _, n := range nodes {
		limittest.SetLimits(t, n, limits...)
	}
}

// publishAt publishes a limit at a node.
func publishAt(tb testing.TB, n *jatah.Node, l jatah.Limit) {
	tb.Helper()
	_, err := n.Publish(tb.Context(), l)
	must(tb, err)
}

// instancesAfter is a value for the field Configure. The hosts after the servers dial the addresses of Config.Join.
func instancesAfter(servers int) func(int, *testnode.Config) {
	return func(host int, cfg *testnode.Config) {
		if host > servers {
			cfg.Join, cfg.Servers = nil, cfg.Join
		}
	}
}

// guard puts a handler behind the middleware, with one rule.
func guard(tb testing.TB, node *jatah.Node, h http.Handler, limits ...middleware.RuleLimit) http.Handler {
	tb.Helper()
	rules, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{{Limits: limits}}})
	must(tb, err)
	return rules.Middleware(h)
}

// siteWith is like guard, for a handler that responds with 200.
func siteWith(tb testing.TB, node *jatah.Node, limits ...middleware.RuleLimit) http.Handler {
	tb.Helper()
	return guard(tb, node, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), limits...)
}

// postAs sends JSON to a handler, with the header User.
func postAs(h http.Handler, user, path, body string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(http.MethodPost, path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("User", user)
	h.ServeHTTP(w, r)
	return w
}
