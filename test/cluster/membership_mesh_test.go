package cluster_test

import (
	"bufio"
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// meshed is the transport of a node behind a mesh's proxy. Like Envoy's TLS inspector, the proxy passes nothing on
// before it has five bytes.
type meshed struct {
	memberlist.Transport
	accepted chan net.Conn
}

func inMesh(ctx context.Context, t memberlist.Transport) meshed {
	m := meshed{t, make(chan net.Conn, 1000)}
	go func() {
		for {
			select {
			case conn := <-t.StreamCh():
				m.accepted <- &inspectedConn{Conn: conn, in: bufio.NewReader(conn), awaited: 5}
			case <-ctx.Done():
				return
			}
		}
	}()
	return m
}

func (m meshed) StreamCh() <-chan net.Conn { return m.accepted }

type inspectedConn struct {
	net.Conn
	in      *bufio.Reader
	awaited int
}

func (c *inspectedConn) Read(b []byte) (int, error) {
	if _, err := c.in.Peek(c.awaited); err != nil {
		return 0, err
	}
	c.awaited = 0
	return c.in.Read(b)
}

func TestAClusterFormsBehindAProxyThatWaitsForFiveBytes(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	for name, layout := range map[string]struct {
		instances int
		noUDP     bool
	}{"instances": {instances: 2}, "peers without UDP": {noUDP: true}} {
		simulateCase(t, name, func(t *testing.T) {
			c := testnode.NewCluster(t, scale.FirstSeed())
			c.SetConditions(checked.LAN)
			var rules testnode.Rules
			if layout.noUDP {
				rules.DropsUDP = dropsAllUDP
			}
			firewall := c.NewFirewall(rules)
			var starts sync.WaitGroup
			for i := 1; i <= 3+layout.instances; i++ {
				cfg := testnode.Config{Join: testnode.Addrs(3), Secret: limittest.Secret('a'),
					Limits:    []jatah.Limit{limittest.Hourly("api", 30)},
					Transport: inMesh(t.Context(), firewall.Guard(testnode.Transport(t, c.Net, testnode.Addr(i))))}
				if i > 3 {
					cfg.Join, cfg.Servers = nil, cfg.Join
				}
				starts.Go(func() {
					_, err := c.TryEmbed(i, cfg)
					expect.Is(t, "Start", err, nil)
				})
				time.Sleep(37 * time.Millisecond)
			}
			starts.Wait()
			time.Sleep(4 * time.Second)
			wantOneLimit(c, "api", 30)
		})
	}
}
