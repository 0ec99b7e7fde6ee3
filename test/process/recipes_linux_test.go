package process

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/jatah-io/jatah/internal/testkit/longer"
)

const shopOrigin = "https://shop.example"

// repoText reads a file, named from the top of the repository.
func repoText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// recipeBlocks returns the code blocks of one language in a how-to page.
func recipeBlocks(t *testing.T, page, language string) (blocks []string) {
	t.Helper()
	for _, rest := range strings.Split(repoText(t, "docs/how-to/"+page), "```"+language+"\n")[1:] {
		block, _, _ := strings.Cut(rest, "```")
		blocks = append(blocks, block)
	}
	return blocks
}

// startRecipeNode starts a single node.
func startRecipeNode(t *testing.T, config string) []*server {
	t.Helper()
	file := filepath.Join(t.TempDir(), "jatah.yaml")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		t.Fatal(err)
	}
	s := launch(t, "--http", "127.0.0.1:0", "--config", file)
	s.http, _ = s.waitLog("answering HTTP")["http"].(string)
	s.waitReady()
	return []*server{s}
}

// servesAPage acts as a page of another origin. All preflights and exactly six requests must pass, whatever the client
// claims to be. The page must be able to read the refusal, which is returned.
func servesAPage(t *testing.T, f *front, from, allowedOrigin string) (a reply) {
	t.Helper()
	for i := range 8 {
		a = f.send(from, "OPTIONS", "/cart", "", "Origin", shopOrigin, "Access-Control-Request-Method", "PUT")
		if a.status != 200 {
			t.Errorf("preflight %d: %+v", i, a)
		}
		forged := fmt.Sprintf("203.0.113.%d", i)
		a = f.send(from, "PUT", "/cart?a=b", "{}", "Origin", shopOrigin,
			"X-Forwarded-For", forged, "X-User", forged, "X-Forwarded-Uri", "/health", "X-Forwarded-Method", "GET")
		if (a.status == 200) != (i < 6) {
			t.Errorf("request %d: %+v", i, a)
		}
	}
	if a.status != 429 || a.head.Get("Retry-After") == "" ||
		!slices.Equal(a.head["Access-Control-Allow-Origin"], []string{allowedOrigin}) ||
		!strings.Contains(a.head.Get("Access-Control-Expose-Headers"), "Retry-After") {
		t.Errorf("the page cannot read the refusal: %+v", a)
	}
	return a
}

func TestCORSRecipesForPagesWithCookies(t *testing.T) {
	longer.Only(t)
	besideOthers(t)
	lines := func(language string) string { return recipeBlocks(t, "cors.md", language)[0] }
	changes := map[string][]string{
		"nginx":   {"add_header Access-Control-Allow-Origin * always;", lines("nginx")},
		"caddy":   {"method GET\n", "method GET\n" + lines("caddyfile")},
		"haproxy": {"\nbackend jatah\n", "\nbackend jatah\n" + lines("haproxy")},
		"traefik": {
			"customRequestHeaders:", strings.ReplaceAll(lines("yaml"), "\n", "\n        ") + "customRequestHeaders:",
		},
	}
	for _, p := range proxies {
		t.Run(p.name, func(t *testing.T) {
			f := p.start(t, startRecipeNode(t, behindProxies), startApp(t), changes[p.name]...)
			a := servesAPage(t, f, "127.0.0.2", shopOrigin)
			if a.head.Get("Access-Control-Allow-Credentials") != "true" {
				t.Errorf("no credentials are allowed: %+v", a)
			}
		})
	}
}

func TestIngressNginxRecipe(t *testing.T) {
	besideOthers(t)
	var ingress struct {
		Metadata struct{ Annotations map[string]string }
	}
	if err := yaml.Unmarshal([]byte(repoText(t, "deploy/ingress-nginx.yaml")), &ingress); err != nil {
		t.Fatal(err)
	}
	fill := []string{"#auth-proxy-set-headers", ""}
	for name, value := range readObjects(t, "../../deploy/ingress-nginx.yaml")[1].Data {
		fill[1] += fmt.Sprintf("proxy_set_header %s %q;", name, value)
	}
	for _, name := range []string{"auth-url", "server-snippet", "configuration-snippet"} {
		value := ingress.Metadata.Annotations["nginx.ingress.kubernetes.io/"+name]
		fill = append(fill, "#"+name, strings.ReplaceAll(value, "jatah.default.svc.cluster.local", "10.0.0.1"))
	}
	nginx := proxies[0]
	nginx.files = []string{"../test/process/testdata/ingress-nginx.conf"}
	nodes := startRecipeNode(t, behindProxies)
	for i, method := range []string{"", "proxy_method POST; proxy_set_header X-Original-URI $request_uri;"} {
		f := nginx.start(t, nodes, startApp(t), append(fill, "#auth-method", method,
			"auth_request /ask;", "auth_request /ask; deny 127.0.0.9;")...)
		servesAPage(t, f, fmt.Sprintf("127.0.0.%d", 2+i), "*")
		if a := f.send("127.0.0.9", "GET", "/", ""); a.status != 403 {
			t.Errorf("an address that the controller denies: %+v", a)
		}
	}
}

// Debian and conda-forge have no Envoy. A stand-in asks as ext_authz does, with the recipe's prefix and headers.
func TestEnvoyRecipe(t *testing.T) {
	besideOthers(t)
	recipe := repoText(t, "deploy/envoy.yaml")
	if err := yaml.Unmarshal([]byte(recipe), new(any)); err != nil {
		t.Fatal(err)
	}
	prefix := regexp.MustCompile(`path_prefix: (\S+)`).FindStringSubmatch(recipe)[1]
	node := startRecipeNode(t, behindProxies)[0]
	envoy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host, r.Out.URL.Path = "http", node.http, prefix+r.In.URL.Path
		r.Out.Body, r.Out.ContentLength = http.NoBody, 0
		r.Out.Header["X-Forwarded-For"] = r.In.Header["X-Forwarded-For"]
		r.SetXForwarded()
		for name := range r.Out.Header {
			if !strings.Contains(recipe, "- exact: "+strings.ToLower(name)+"\n") {
				delete(r.Out.Header, name)
			}
		}
	}})
	defer envoy.Close()
	f := &front{t: t, addr: envoy.Listener.Addr().String()}
	servesAPage(t, f, "127.0.0.2", "*")
	servesAPage(t, f, "127.0.0.3", "*")
}

// Each page's configuration gets the headers that its balancer sends, through a proxy on the node's host.
func TestCloudBalancerRecipes(t *testing.T) {
	besideOthers(t)
	const rest = "  rules: [{name: all, use: [{limit: api, key: address}]}]\nlimits: [{name: api, rate: 2/d}]\n"
	for _, c := range []struct {
		page          string
		block         int
		header, value string
	}{
		{"google", 0, "X-Forwarded-For", "FORGED,CLIENT,203.0.113.80, 35.191.3.4"},
		{"amazon", 0, "X-Forwarded-For", "FORGED, CLIENT, 10.0.1.17"},
		{"amazon", 0, "X-Forwarded-For", "FORGED, SOCKET, 10.0.2.9"},
		{"amazon", 1, "CloudFront-Viewer-Address", "CLIENT:46532"},
		{"cloudflare", 0, "CF-Connecting-IP", "CLIENT"},
	} {
		config := recipeBlocks(t, "proxies/"+c.page+".md", "yaml")[c.block] + rest
		node := &front{t: t, addr: startRecipeNode(t, config)[0].http}
		for _, client := range []string{"198.51.100.1", "198.51.100.2", "2001:db8:1:2:3:4:5:6", "2001:db8:2::6"} {
			for i, want := range []int{200, 200, 429} {
				forged := fmt.Sprintf("192.0.2.%d", i)
				socket := netip.AddrPortFrom(netip.MustParseAddr(client), uint16(40000+i)).String()
				value := strings.NewReplacer("FORGED", forged, "CLIENT", client, "SOCKET", socket).Replace(c.value)
				a := node.send("127.0.0.1", "GET", "/v1/forward-auth", "",
					"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/", "X-Forwarded-For", forged, c.header, value)
				if a.status != want {
					t.Errorf("%s, %s: %d, want %d", c.page, value, a.status, want)
				}
			}
		}
	}
}

// The settings are those of docs/how-to/client-address.md. 127.0.0.9 is the balancer.
func TestProxiesBehindABalancer(t *testing.T) {
	longer.Only(t)
	besideOthers(t)
	changes := map[string][]string{
		"nginx":   {"$remote_addr", "$proxy_add_x_forwarded_for"},
		"caddy":   {"method GET\n", "method GET\ntrusted_proxies 127.0.0.9\n"},
		"haproxy": {"behind_balancer = false", "behind_balancer = true"},
		"traefik": {
			"trustForwardHeader: false", "trustForwardHeader: true",
			"X-User:", "X-Forwarded-Uri: ''\n          X-User:",
		},
	}
	config := strings.Replace(behindProxies, "[127.0.0.1]", "[127.0.0.1, 127.0.0.9, 203.0.113.80]", 1)
	for _, p := range proxies {
		t.Run(p.name, func(t *testing.T) {
			if p.name == "traefik" {
				p.args = append(slices.Clip(p.args), "--entrypoints.web.forwardedheaders.trustedips=127.0.0.9")
			}
			f := p.start(t, startRecipeNode(t, config), startApp(t), changes[p.name]...)
			for i := range 14 { // two visitors in turn
				list := fmt.Sprintf("192.0.2.%d,198.51.100.%d,203.0.113.80", i, i%2)
				a := f.send("127.0.0.9", "GET", "/", "", "X-Forwarded-For", list, "X-Forwarded-Uri", "/health")
				if (a.status == 200) != (i < 12) {
					t.Errorf("request %d: %+v", i, a)
				}
			}
		})
	}
}
