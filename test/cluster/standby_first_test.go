package cluster_test

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// The first replica starts while nothing listens at its other seeds. It must not wait for them through the grace
// period, because a limit with FallbackWait denies until then.
func TestALoneReplicaServesLoginsSoon(t *testing.T) {
	records := map[string][]int{"compose": {1, 2, 3}, "seed": {50}}
	dns := &testnode.DNS{Hosts: func(name string) []int { return records[name] }}
	for name, c := range map[string]struct {
		join   []string
		within time.Duration
	}{
		"a list of all":           {testnode.Addrs(3), 3 * sec},
		"Compose":                 {[]string{"compose"}, 3 * sec},
		"Kubernetes before DNS":   {[]string{"missing", "seed"}, 8 * sec},
		"one seed, which is gone": {testnode.AddrsOf(2), 8 * sec},
		"a list of others":        {testnode.Addrs(4)[1:], 8 * sec},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(s *podService) {
				began := time.Now()
				p := s.add(1, func(_ int, cfg *jatah.Config) { cfg.Join, cfg.Resolver = c.join, dns })[0]
				login := p.MustDefine(jatah.Limit{Name: "login", Rate: jatah.PerMinute(5), Fallback: jatah.FallbackWait})
				for !login.Take(s.T.Context(), "ada", 1).OK && time.Since(began) < 90*sec {
					time.Sleep(100 * ms)
				}
				expect.InRange(s.T, "time until the first login", time.Since(began), 0, c.within)
			})
		})
	}
}
