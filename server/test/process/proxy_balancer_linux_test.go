//go:build system

package process

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// These tests follow "Behind a load balancer" in docs/how-to/proxies.md. They play the balancer themselves.
const balancerAddress = "127.0.0.9"

// oneHost gives an address two requests for shop.example, and does not limit other hosts.
const oneHost = `
limits: [{name: address, rate: 1/d, burst: 2}]
edge:
  rules:
    - {name: health, path: /health, exempt: true}
    - {name: options, method: OPTIONS, exempt: true}
    - {name: shop, header: Host=shop.example, limits: [{limit: address, key: address}]}
`

// countsTwoVisitors checks that each of two visitors gets two requests, whatever they claim. request returns what the
// balancer sends for a visitor that claims another address.
func countsTwoVisitors(t *testing.T, f *front, request func(visitor, claimed string) string) {
	t.Helper()
	for i, want := range []int{200, 200, 200, 200, 429, 429} {
		got, _ := f.raw(balancerAddress, request(fmt.Sprint("198.51.100.", 1+i%2), fmt.Sprint("192.0.2.", 1+i)))
		expect.Equal(t, fmt.Sprint("status of request ", i), got, want)
	}
}

// claims are headers with which a visitor could escape its rule.
const claims = "X-Forwarded-Uri: /health\r\nX-Forwarded-Method: OPTIONS\r\nX-Forwarded-Host: other.example\r\n"

// realIP is what ingress-nginx renders for proxy-real-ip-cidr.
func realIP(header, networks string) []string {
	text := "real_ip_recursive on; real_ip_header " + header + ";"
	for network := range strings.SplitSeq(networks, ",") {
		text += "set_real_ip_from " + network + ";"
	}
	return []string{"#auth-method", "", "map $http_upgrade", text + "map $http_upgrade"}
}

// Like Google's, the balancer appends the visitor and an address of its own.
func TestProxiesBehindABalancer(t *testing.T) {
	besideOthers(t)
	const balancer = balancerAddress + ",203.0.113.80"
	request := func(visitor, claimed string) string {
		return getRequest("/", claims+"X-Forwarded-For: "+claimed+","+visitor+",203.0.113.80\r\n")
	}
	changes := map[string][]string{
		"nginx":   {"$remote_addr", "$proxy_add_x_forwarded_for"},
		"caddy":   {"method GET\n", "method GET\ntrusted_proxies " + balancerAddress + "\n"},
		"haproxy": {"behind_balancer = false", "behind_balancer = true"},
		"traefik": {"trustForwardHeader: false", "trustForwardHeader: true"},
	}
	for _, p := range proxies {
		t.Run(p.name, func(t *testing.T) {
			if p.name == "traefik" {
				p.args = append(slices.Clip(p.args), "--entrypoints.web.forwardedheaders.trustedips="+balancerAddress)
			}
			node := startRecipeNode(t, oneHost+"trusted_proxies: [127.0.0.1,"+balancer+"]")
			countsTwoVisitors(t, p.start(t, node, startApp(t), changes[p.name]...), request)
		})
	}
	t.Run("ingress-nginx", func(t *testing.T) {
		node := startRecipeNode(t, oneHost+"trusted_proxies: [127.0.0.1]")
		f := ingressNginx(t).start(t, node, startApp(t), append(realIP("X-Forwarded-For", balancer),
			"location / {", "location /office { allow 192.0.2.1; deny all; } location / {")...)
		countsTwoVisitors(t, f, request)
		got, _ := f.raw(balancerAddress, getRequest("/office", "X-Forwarded-For: 192.0.2.1, 198.51.100.7\r\n"))
		expect.Equal(t, "status of a stranger that claims an address of the controller's allow list", got, 403)
	})
}

// The other proxies send the node every header.
func TestEnvoyPassesOnTheHeaderOfACDN(t *testing.T) {
	besideOthers(t)
	for header, port := range map[string]string{"CF-Connecting-IP": "", "CloudFront-Viewer-Address": ":443"} {
		t.Run(header, func(t *testing.T) {
			node := startRecipeNode(t, oneHost+"trusted_proxies: [127.0.0.1]\nclient_header: "+header)
			countsTwoVisitors(t, extAuthz.start(t, node, startApp(t)), func(visitor, claimed string) string {
				return getRequest("/", header+": "+visitor+port+"\r\nX-Forwarded-For: "+claimed+"\r\n")
			})
		})
	}
}

func proxyHeader(client string) string { return "PROXY TCP4 " + client + " 203.0.113.80 40000 80\r\n" }

// proxyProtocolLines returns the guide's lines for a proxy.
func proxyProtocolLines(t *testing.T, language string) string {
	t.Helper()
	return strings.ReplaceAll(recipeBlocks(t, "The PROXY protocol", language)[0], "10.0.0.0/24", balancerAddress+"/32")
}

// withProxyProtocol changes a recipe as the guide says.
func (p proxy) withProxyProtocol(t *testing.T) proxy {
	t.Helper()
	p.local = slices.Clone(p.local)
	after := func(old, lines string) {
		i := slices.IndexFunc(p.local, func(s string) bool { return strings.Contains(s, old) })
		p.local[i] = strings.Replace(p.local[i], old, old+lines, 1)
	}
	switch p.name {
	case "nginx":
		p.greeting = proxyHeader("192.0.2.99")
		rest := strings.TrimPrefix(proxyProtocolLines(t, "nginx"), "listen 80")
		after("listen 127.0.0.1:PORT", strings.TrimSuffix(rest, ";\n"))
	case "caddy":
		modules, _ := exec.Command("caddy", "list-modules").Output()
		if !strings.Contains(string(modules), "proxy_protocol") {
			t.Skip("needs a Caddy with the PROXY protocol")
		}
		after("admin off\n", proxyProtocolLines(t, "caddyfile"))
	case "haproxy":
		after("bind 127.0.0.1:PORT\n", proxyProtocolLines(t, "haproxy"))
	case "traefik":
		p.args = append(slices.Clip(p.args), "--entrypoints.web.proxyprotocol.trustedips="+balancerAddress+"/32")
	case "envoy":
		p.greeting = proxyHeader("192.0.2.99")
		indented := strings.ReplaceAll(proxyProtocolLines(t, "yaml"), "\n", "\n    ")
		p.local = append(p.local, "filter_chains:", indented+"filter_chains:")
	}
	return p
}

func TestProxiesReadThePROXYProtocol(t *testing.T) {
	besideOthers(t)
	request := func(visitor, claimed string) string {
		return proxyHeader(visitor) + getRequest("/", claims+"X-Forwarded-For: "+claimed+"\r\n")
	}
	for _, p := range proxies {
		t.Run(p.name, func(t *testing.T) {
			f := p.withProxyProtocol(t).start(t, startRecipeNode(t, oneHost+"trusted_proxies: [127.0.0.1]"), startApp(t))
			countsTwoVisitors(t, f, request)
			if p.name == "envoy" { // the guide says that it believes everybody
				return
			}
			var got int
			for i := range 3 {
				got, _ = f.raw("127.0.0.3", request(fmt.Sprint("203.0.113.", i), "192.0.2.1"))
			}
			if got == 200 {
				t.Error("a client that bypasses the balancer chooses its address")
			}
		})
	}
	t.Run("ingress-nginx", func(t *testing.T) {
		p := ingressNginx(t)
		p.greeting = proxyHeader("192.0.2.99")
		p.local = append([]string{"listen 80;", "listen 127.0.0.1:PORT proxy_protocol;"}, p.local...)
		node := startRecipeNode(t, oneHost+"trusted_proxies: [127.0.0.1]")
		countsTwoVisitors(t, p.start(t, node, startApp(t), realIP("proxy_protocol", balancerAddress)...), request)
	})
}

// envoyCountsBehindBalancers checks xff_num_trusted_hops for each kind of balancer. The rules allow six requests.
func envoyCountsBehindBalancers(t *testing.T, c *envoyCluster) {
	visit := func(f *front, from, request string, visitors ...string) {
		t.Helper()
		for i := range 7 {
			for _, visitor := range visitors {
				text := strings.ReplaceAll(strings.ReplaceAll(request, "VISITOR", visitor), "#", fmt.Sprint(i+1))
				if got, _ := f.raw(from, text); (got == 200) != (i < 6) {
					t.Errorf("%q: got %d, want 200 for the first six requests only", text, got)
				}
			}
		}
	}
	withHops := func(n string) *front {
		return c.front(t, startApp(t), append(slices.Clip(failingClosed), "trusted_hops: 0", "trusted_hops: "+n)...)
	}
	list := func(appended string) string { return getRequest("/", "X-Forwarded-For: 192.0.2.#"+appended+"\r\n") }
	visit(withHops("0"), "127.0.6.1", list(""), "a visitor whose packets are forwarded")
	visit(withHops("1"), balancerAddress, list(",VISITOR"),
		"198.51.100.1", "198.51.100.2", "2001:db8:0:1::#", "2001:db8:0:2::#")
	visit(withHops("2"), balancerAddress, list(",VISITOR,203.0.113.80"), "198.51.100.3", "198.51.100.4")

	p := envoyWith("envoy/envoy.yaml", failingClosed...).withProxyProtocol(t)
	f := p.start(t, []*server{{http: c.envoy[0]}}, startApp(t), ":8081}", ":8080}")
	visit(f, balancerAddress, proxyHeader("VISITOR")+list(""), "198.51.100.5", "198.51.100.6")
}
