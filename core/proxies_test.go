package core

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestOnlyAClusterBeyondLoopbackMustBeToldOfItsProxies(t *testing.T) {
	for address, want := range map[string]bool{
		"": false, "127.0.0.1:7946": false, "127.0.0.2": false, "[::1]:7946": false, "[::1]": false, "::1": false,
		"localhost:7946": false, "LocalHost": false, "[::ffff:127.0.0.1]:7946": false, "app.localhost.": false,
		":7946": true, "0.0.0.0:7946": true, "[::]:7946": true, "10.0.0.5": true, "[fe80::1%eth0]:7946": true,
		"jatah": true, "jatah:7946": true, "localhost.example.com:7946": true, "dns+srv://_cluster._tcp.jatah": true,
	} {
		for _, c := range []Config{{}, {Servers: []string{"127.0.0.1:7946"}}} {
			if c.Servers == nil {
				c.Bind = address
			} else {
				c.Servers = append(c.Servers, address)
			}
			p, err := c.proxies()
			expect.Equal(t, "error", err, nil)
			expect.Equal(t, "unknown with "+address, p.Unknown, want)
			c.TrustedProxies = []string{"none"}
			p, _ = c.proxies()
			expect.Equal(t, "unknown with none and "+address, p.Unknown, false)
		}
	}
}
