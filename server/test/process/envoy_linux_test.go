//go:build system

package process

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// These tests run both recipes for Envoy in a real Envoy. The one for ext_authz also runs in the tests of all proxies.

const envoyToken = "the-access-token-of-envoy-in-these-tests"

// extAuthz has three times the recipe's timeouts, so that a busy machine causes no retry, which would count twice.
var extAuthz = envoyWith("envoy.yaml", "timeout: 2s", "timeout: 6s", "max_interval: 1s", "max_interval: 3s")

// failingClosed changes the rate limit recipe so that a failed call shows, and a busy machine causes none.
var failingClosed = []string{
	"timeout: 0.1s", "timeout: 6s\n              failure_mode_deny: true", "max_interval: 1s", "max_interval: 3s",
}

func envoyWith(file string, changes ...string) proxy {
	return proxy{
		name: "envoy", files: []string{file}, gone: []int{503},
		args:  []string{"-c", "FILE", "--concurrency", "1", "--disable-hot-restart", "-l", "warn"},
		local: append([]string{"0.0.0.0:80}", "127.0.0.1:PORT}"}, changes...),
	}
}

// envoyCluster is a cluster with the Envoy port, whose nodes keep their addresses when they restart.
type envoyCluster struct {
	t                 *testing.T
	program, config   string
	http, envoy, bind []string
	nodes             []*server
}

// newEnvoyCluster starts no node. The recipe's rules get windows of a year, so that none ends during a test, and allow
// six requests for an address.
func newEnvoyCluster(t *testing.T, program string, n int, settings string) *envoyCluster {
	t.Helper()
	dir, free := t.TempDir(), proctest.Addresses(t, 3*n)
	rules := strings.NewReplacer("unit: minute", "unit: year", "unit: day", "unit: year", ": 100}", ": 6}").
		Replace(repoText(t, "deploy/envoy/ratelimit.yaml"))
	writeFile(t, dir, "rules.yaml", rules+"  - {key: running, rate_limit: {unit: year, requests_per_unit: 3}}\n")
	writeFile(t, dir, "unmasked.yaml", strings.NewReplacer("shop", "unmasked", "masked_", "").Replace(rules))
	settings += "\nenvoy: {config: [rules.yaml, unmasked.yaml]}\n"
	return &envoyCluster{
		t: t, program: program, config: writeFile(t, dir, "jatah.yaml", settings),
		http: free[:n], envoy: free[n : 2*n], bind: free[2*n:], nodes: make([]*server, n),
	}
}

func (c *envoyCluster) launch(i int) {
	c.nodes[i] = launchCommand(c.t, c.program, "serve", "--log-format", "json", "--config", c.config,
		"--node", fmt.Sprint("n", i), "--http", c.http[i], "--envoy", c.envoy[i], "--bind", c.bind[i],
		"--expect", fmt.Sprint(len(c.nodes)), "--join", strings.Join(c.bind, ","))
	c.nodes[i].http = c.http[i]
	c.nodes[i].waitLog("answering Envoy")
}

func (c *envoyCluster) start(nodes ...int) {
	for _, i := range nodes {
		c.launch(i)
	}
	for _, s := range c.nodes {
		s.waitReady()
		s.waitTable(len(c.nodes))
	}
}

// front runs the rate limit recipe.
func (c *envoyCluster) front(t *testing.T, app string, changes ...string) *front {
	t.Helper()
	var ports []*server
	for _, address := range c.envoy {
		ports = append(ports, &server{http: address})
	}
	return envoyWith("envoy/envoy.yaml", changes...).start(t, ports, app, ":8081}", ":8080}")
}

func TestEnvoy(t *testing.T) {
	besideOthers(t)
	needTool(t, "envoy")
	program := buildWithEnvoy(t)
	t.Run("faults", func(t *testing.T) { envoySurvivesFaults(t, newEnvoyCluster(t, program, 3, siteRules)) })

	c := newEnvoyCluster(t, program, 3, "cluster: {forward_timeout: 20s}\n")
	t.Run("first node back", func(t *testing.T) {
		onlyFirst := &envoyCluster{envoy: c.envoy[:1]}
		f := onlyFirst.front(t, startApp(t), "timeout: 0.1s", "timeout: 6s")
		f.send("127.0.9.1", "GET", "/", "").expect(t, "without a node", 200, nil)
		c.launch(0)
		for i := range 30 {
			f.send(fmt.Sprint("127.0.9.", i+2), "GET", "/", "").expect(t, "while a node waits for its cluster", 200, nil)
		}
		c.nodes[0].kill()
	})
	c.start(0, 1, 2)
	t.Run("site", func(t *testing.T) { envoyServesASite(t, c) })
	t.Run("behind a balancer", func(t *testing.T) { envoyCountsBehindBalancers(t, c) })
	t.Run("tokens of a model", func(t *testing.T) { envoyChargesAfterwards(t, c) })
	t.Run("in flight", func(t *testing.T) { envoyLimitsRequestsInFlight(t, c) })
	t.Run("filter for Istio", func(t *testing.T) { envoyRunsTheIstioFilter(t, c) })
}

// Every visitor is new, so all must pass. Meanwhile a download outlasts Envoy's default timeout of 15 s.
func envoySurvivesFaults(t *testing.T, c *envoyCluster) {
	c.start(0, 1, 2)
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/download" {
			http.NewResponseController(w).Flush()
			rest(r.Context(), 16*time.Second)
			io.WriteString(w, "the end")
		}
	}))
	t.Cleanup(app.Close)
	site := app.Listener.Addr().String()
	fronts := map[string]*front{
		"ext_authz":                  extAuthz.start(t, c.nodes, site),
		"rate limit":                 c.front(t, site),
		"rate limit, failing closed": c.front(t, site, failingClosed...),
	}
	var visitors sync.WaitGroup
	var ended atomic.Bool
	var sent atomic.Int64
	var served []*atomic.Int64
	defer visitors.Wait()
	defer ended.Store(true)
	for name, f := range fronts {
		count := new(atomic.Int64)
		served = append(served, count)
		visitors.Go(func() {
			expect.Equal(t, name+": download", f.send("127.0.0.3", "GET", "/download", "").body, "the end")
		})
		visitors.Go(func() {
			for pace := time.Tick(25 * time.Millisecond); !ended.Load(); <-pace {
				n := sent.Add(1)
				f.send(fmt.Sprintf("127.1.%d.%d", n/250, n%250+1), "GET", "/", "").expect(t, name, 200, nil)
				count.Add(1)
			}
		})
	}
	serveAfter := func(fault string) {
		t.Logf("after %d requests: %s", sent.Load(), fault)
		for _, count := range served {
			before := count.Load()
			wait(t, "visits after "+fault, func() bool { return count.Load() >= before+6 })
		}
	}
	for i := range c.nodes {
		terminate(t, c.nodes[i])
		c.start(i)
		serveAfter("a restart")
	}
	c.nodes[0].signal(syscall.SIGSTOP)
	serveAfter("a freeze")
	c.nodes[0].signal(syscall.SIGCONT)
	c.start()
	for _, s := range c.nodes[:2] {
		s.kill()
		serveAfter("a crash")
	}
}

func envoyServesASite(t *testing.T, c *envoyCluster) {
	f := c.front(t, startSite(t), failingClosed...)
	passesUploads(t, f)
	passesWebSockets(t, f)
	f.send("127.0.2.1", "GET", "/", "", "X-Forwarded-For", "192.0.2.1").
		expect(t, "a denied client that forges its address", 429, map[string]string{"Retry-After": `[1-9]\d*`})
	expectCommand(t, 0, "", "override", "envoy:shop:masked_remote_address:year", "127.0.2.1", "500/365d",
		"--for", "1h", "--addr", "http://"+c.http[0])
	wait(t, "the guide's override", func() bool { return f.send("127.0.2.1", "GET", "/", "").status == 200 })

	f = c.front(t, startApp(t), append(slices.Clip(failingClosed), "domain: shop", "domain: unmasked")...)
	f.countsOnce("127.0.7.1", "rules with the key remote_address", getRequest("/", ""), 200)
}

func envoyChargesAfterwards(t *testing.T, c *envoyCluster) {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Tokens-Used", "150000")
	}))
	defer app.Close()
	f := c.front(t, app.Listener.Addr().String(), failingClosed...)
	sent := 0
	chat := func(user string) int {
		sent++
		return f.send(fmt.Sprintf("127.2.%d.%d", sent/250, sent%250+1), "POST", "/v1/chat", "", "X-User-Id", user).status
	}
	for range 2 {
		expect.Equal(t, "status within the budget", chat("ada"), 200)
	}
	wait(t, "the budget running out", func() bool { return chat("ada") == 429 })
	expect.Equal(t, "status of another user", chat("bob"), 200)
}

// A request takes a hit when it starts, and returns one when it ends. Envoy returns one for a denied request too.
func envoyLimitsRequestsInFlight(t *testing.T, c *envoyCluster) {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}
	}))
	t.Cleanup(app.Close)
	const actions = "actions: [{generic_key: {descriptor_key: running, descriptor_value: all}}]"
	const route = `- {match: {path: /slow}, route: {cluster: app, timeout: 0s}, typed_per_filter_config: {` +
		`envoy.filters.http.ratelimit: {` +
		`"@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimitPerRoute, rate_limits: [` +
		`{` + actions + `}, ` +
		`{` + actions + `, hits_addend: {number: 1, is_negative_hits: true}, apply_on_stream_done: true}]}}}`
	f := c.front(t, app.Listener.Addr().String(),
		append(slices.Clip(failingClosed), " routes:\n", " routes:\n              "+route+"\n")...)
	statuses := map[int]int{}
	for range 60 {
		status, _ := f.raw("127.0.0.3", getRequest("/slow", ""))
		statuses[status]++
		sleep(25 * time.Millisecond) // a node remembers a denial for a while, which would hide a surplus refund
	}
	expect.Equal(t, "statuses", fmt.Sprint(statuses), "map[200:3 429:57]")
}

// The filter and the descriptors of istio.yaml replace those of the rate limit recipe. Istio itself does not run.
func envoyRunsTheIstioFilter(t *testing.T, c *envoyCluster) {
	var file struct {
		Spec struct {
			Patches []struct {
				Patch struct{ Value map[string]any }
			} `yaml:"configPatches"`
		}
	}
	decodeFile(t, "envoy/istio.yaml", yaml.Unmarshal, &file)
	adapt := strings.NewReplacer("outbound|8081||jatah.jatah.svc.cluster.local", "jatah",
		`"0.1s"`, `"6s"`, `"1s"`, `"3s"`)
	recipe := repoText(t, "deploy/envoy/envoy.yaml")
	change := func(from, to, prefix string, value any) []string {
		text, err := json.Marshal(value)
		if err != nil {
			t.Fatal(err)
		}
		_, old, _ := strings.Cut(recipe, from)
		old, _, _ = strings.Cut(old, to)
		return []string{from + strings.TrimRight(old, " \n"), from + prefix + adapt.Replace(string(text))}
	}
	f := c.front(t, startApp(t), slices.Concat(
		change("http_filters:\n", "- name: envoy.filters.http.router", "          - ", file.Spec.Patches[0].Patch.Value),
		change("rate_limits:", "routes:", " ", file.Spec.Patches[1].Patch.Value["rate_limits"]))...)
	f.countsOnce("127.0.8.1", "a visitor", getRequest("/", ""), 200)
	f.send("127.0.8.1", "GET", "/", "").expect(t, "the denial", 429, map[string]string{"Retry-After": `[1-9]\d*`})
}

// The node requires an access token, so this also tests the line of the recipe that sends one.
func TestEnvoyCountsARepeatedHeader(t *testing.T) {
	besideOthers(t)
	tokens := writeFile(t, t.TempDir(), "tokens", "tokens: [{name: envoy, role: take, token: "+envoyToken+"}]\n")
	nodes := startRecipeNode(t, "tokens_file: "+tokens+`
limits: [{name: api, rate: 3/d}]
trusted_proxies: [127.0.0.1]
edge:
  rules:
    - {name: keys, path: /key, limits: [{limit: api, key: "sha256:header:X-Api-Key"}]}
    - {name: cookies, path: /cookie, limits: [{limit: api, key: "sha256:cookie:sid"}]}
`)
	f := extAuthz.start(t, nodes, startApp(t), "# authorization_request", "authorization_request",
		"YOUR_TOKEN", envoyToken)
	for path, head := range map[string]string{
		"/key": "X-Api-Key: k7\r\nX-Api-Key: k-%d\r\n", "/cookie": "Cookie: sid=s7\r\nCookie: sid=s-%d\r\n",
	} {
		for i, want := range []int{200, 200, 200, 429, 429} {
			got, _ := f.raw("127.0.0.2", getRequest(path, fmt.Sprintf(head, i)))
			expect.Equal(t, fmt.Sprint(path, ", request ", i), got, want)
		}
	}
	if a := f.send("127.0.0.2", "GET", "/headers", ""); a.status != 200 || strings.Contains(fmt.Sprint(a), envoyToken) {
		t.Errorf("got %+v, want 200 and no access token at the application", a)
	}
}
