//go:build system

package process

import (
	"fmt"
	"strings"
	"testing"
)

// Each recipe has a commented line for the token. Neither the application nor the client may see the token.
func TestProxiesSendAToken(t *testing.T) {
	besideOthers(t)
	const token = "the-token-of-the-proxy-0123456789"
	lines := map[string]string{
		"nginx":   "# proxy_set_header Jatah-Token",
		"caddy":   "# header_up Jatah-Token",
		"haproxy": `-- check_headers["jatah-token"]`,
		"traefik": "# Jatah-Token:",
	}
	tokens := writeFile(t, t.TempDir(), "tokens.yaml", "tokens: [{name: proxy, role: take, token: "+token+"}]")
	node := startServer(t, "--config", configFile(t, behindProxies), "--tokens-file", tokens)
	node.waitReady()
	for i, p := range proxies {
		line, ok := lines[p.name]
		if !ok {
			continue
		}
		t.Run(p.name, func(t *testing.T) {
			f := p.start(t, []*server{node}, startApp(t), line, strings.TrimLeft(line, "#- "), "YOUR_TOKEN", token)
			for n, want := range []int{200, 200, 200, 200, 200, 200, 429} {
				a := f.send(fmt.Sprint("127.0.1.", i+1), "GET", "/headers", "",
					"Jatah-Token", "forged", "Connection", []string{"close", "Jatah-Token"}[n%2])
				if a.status != want || strings.Contains(fmt.Sprint(a), token) {
					t.Errorf("request %d: got %+v, want %d without the token", n, a, want)
				}
			}
		})
	}
}
