//go:build unix

package config

import (
	"os"
	"strings"
	"testing"
)

// mountRules changes a directory as Kubernetes changes a mounted config map. The file's link stays, and ..data moves.
func (g *reloadingNode) mountRules(version, rateLimit string) {
	g.t.Helper()
	if err := os.MkdirAll(g.file("rules/"+version), 0o755); err != nil {
		g.t.Fatal(err)
	}
	g.save("rules/"+version+"/shop.yaml", "domain: shop\ndescriptors:\n- {key: user, rate_limit: "+rateLimit+"}\n")
	if err := os.Symlink(version, g.file("rules/..next")); err != nil {
		g.t.Fatal(err)
	}
	if err := os.Rename(g.file("rules/..next"), g.file("rules/..data")); err != nil {
		g.t.Fatal(err)
	}
}

func TestRulesOfEnvoyAreReloaded(t *testing.T) {
	const name = "envoy:shop:user:day"
	withReloader(t, oneLimit, func(t *testing.T, g *reloadingNode) {
		// takeLeaves lets the reloader see the files twice, and then takes one token.
		takeLeaves := func(want int64) {
			t.Helper()
			g.poll()
			g.poll()
			limiter, found := g.node.Lookup(name)
			if !found {
				t.Fatalf("the node has no limit %s", name)
			}
			if d := limiter.Take(t.Context(), "alice", 1); d.Remaining != want {
				t.Errorf("%d remain, want %d", d.Remaining, want)
			}
		}
		g.mountRules("..1", "{unit: day, requests_per_unit: 5}")
		if err := os.Symlink("..data/shop.yaml", g.file("rules/shop.yaml")); err != nil {
			t.Fatal(err)
		}
		g.save("jatah.yaml", "envoy: {config: [rules]}\n")
		takeLeaves(4)

		g.mountRules("..2", "{unit: day, requests_per_unit: 8}")
		takeLeaves(6)

		before := g.current.Envoy.Rules
		g.mountRules("..3", "{unit: days, requests_per_unit: 100}")
		takeLeaves(5)
		if g.current.Envoy.Rules != before || !strings.Contains(g.rejections(), "shop.yaml:3:") {
			t.Errorf("a bad file must keep the rules, and be logged: %q", g.rejections())
		}

		g.mountRules("..4", "{unlimited: true}")
		g.poll()
		g.poll()
		if _, found := g.node.Lookup(name); found {
			t.Error("the limit has outlived its rule")
		}
	})
}
