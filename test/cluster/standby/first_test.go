package standby

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/testnode"
)

// hosts is a DNS that has the numbers of the hosts for some names, and no other records.
type hosts map[string][]int

func (h hosts) LookupNetIP(_ context.Context, _, name string) (ips []netip.Addr, _ error) {
	for _, host := range h[name] {
		ips = append(ips, netip.MustParseAddrPort(testnode.Addr(host)).Addr())
	}
	if ips == nil {
		return nil, &net.DNSError{Name: name, IsNotFound: true}
	}
	return ips, nil
}

func (hosts) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	return "", nil, &net.DNSError{Name: name, IsNotFound: true}
}

// The first replica starts while nothing listens at its other seeds. It must not wait for them through the grace
// period, because a limit with FallbackWait denies until then.
func TestALoneReplicaServesLoginsSoon(t *testing.T) {
	dns := hosts{"compose": {1, 2, 3}, "seed": {50}}
	for name, c := range map[string]struct {
		join   []string
		within time.Duration
	}{
		"a list of all":           {testnode.Addrs(3), 3 * sec},
		"Compose":                 {[]string{"compose"}, 3 * sec},
		"Kubernetes before DNS":   {[]string{"missing", "seed"}, 8 * sec},
		"one seed, which is gone": {[]string{testnode.Addr(2)}, 8 * sec},
		"a list of others":        {testnode.Addrs(4)[1:], 8 * sec},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(s *service) {
				began := time.Now()
				p := s.add(1, func(_ int, cfg *jatah.Config) { cfg.Join, cfg.Resolver = c.join, dns })[0]
				login := p.MustDefine(jatah.Limit{Name: "login", Rate: jatah.PerMinute(5), Fallback: jatah.FallbackWait})
				for !login.Take(s.t.Context(), "ada", 1).OK && time.Since(began) < 90*sec {
					time.Sleep(100 * ms)
				}
				expect.InRange(s.t, "time until the first login", time.Since(began), 0, c.within)
			})
		})
	}
}
