//go:build system

package process

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	launchkit "github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// testedGateway is a gateway with its nodes and its upstream, and with a proxy before each node that injects faults.
type testedGateway struct {
	command  []string
	env      []string
	dir      string
	nodes    []*server
	proxies  []*httptest.Server // one for each node
	node     *client.Client     // asks the first node
	monthEnd time.Time
	unused   []string         // customers; a name is also the API key
	customer string           // of the running case
	spent    map[string]int64 // by customer: the tokens that the last check has found
	process  *proc.Process
	addr     string

	corrections atomic.Int64 // the refunds and charges that a node has accepted

	mu     sync.Mutex
	answer http.HandlerFunc
	inject func(nodeCall) proxyFault // may be nil
	tries  map[nodeCall]int          // in the running case
}

// nodeCall is a call of the gateway to a node. A take-all has no limit.
type nodeCall struct{ path, limit string }

// proxyFault is what the proxy does with a call.
type proxyFault int

const (
	forwardCall  proxyFault = iota
	refuseCall              // respond as a node does that is not ready yet
	loseResponse            // forward the call, and then drop the connection
	denyByShare             // respond to a take-all as a node does whose share of one limit is used up
)

// newTestedGateway starts three nodes with the example's limits and the flags, but not yet the gateway.
func newTestedGateway(t *testing.T, command []string, flags ...string) *testedGateway {
	g := &testedGateway{command: command, dir: t.TempDir(), spent: map[string]int64{}}
	g.nodes = startCluster(t, 3, append(flags, "--config", g.writeConfig(t))...)
	g.node = g.nodes[0].client()
	customers := map[string]any{}
	for i := range 50 {
		name := fmt.Sprint("customer", i)
		customers[name] = map[string]any{"name": name, "monthly_tokens": chatBudget}
		g.unused = append(g.unused, name)
	}
	file, _ := json.Marshal(customers)
	writeFile(t, g.dir, "customers.json", string(file))
	listen := func(h http.HandlerFunc) *httptest.Server {
		srv := httptest.NewServer(h)
		t.Cleanup(srv.Close)
		return srv
	}
	var urls []string
	for _, s := range g.nodes {
		proxy := listen(func(w http.ResponseWriter, r *http.Request) { g.proxy(w, r, s.http) })
		g.proxies = append(g.proxies, proxy)
		urls = append(urls, proxy.URL)
	}
	upstream := listen(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if !bytes.Contains(body, []byte("include_usage")) || r.Header.Get("Authorization") != "Bearer sesame" {
			t.Errorf("the upstream got %s with %v", body, r.Header)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		g.mu.Lock()
		answer := g.answer
		g.mu.Unlock()
		answer(w, r)
	})
	g.env = append(proctest.WithoutSettings(os.Environ()), "JATAH_URLS="+strings.Join(urls, ","),
		"UPSTREAM_URL="+upstream.URL, "UPSTREAM_TOKEN=sesame", "no_proxy=127.0.0.1")
	return g
}

// writeConfig copies the example's limits. So that a test can count tokens, the buckets of the copy refill slowly, and
// its month does not end within an hour.
func (g *testedGateway) writeConfig(t *testing.T) (path string) {
	zone, now := "UTC", time.Now().UTC()
	if now.Add(time.Hour).Month() != now.Month() {
		zone, now = "Etc/GMT+12", now.In(time.FixedZone("", -12*60*60))
	}
	g.monthEnd = time.Date(now.Year(), now.Month()+1, 1, 0, 0, 0, 0, now.Location())
	changes := strings.NewReplacer("/min", "/3650d", "calendar: month", "calendar: month, timezone: "+zone)
	return configFile(t, changes.Replace(repoText(t, "examples/gateway/jatah.yaml")))
}

// start runs a new gateway. Unless env says otherwise, a stop lets its answers finish, however busy the machine is.
func (g *testedGateway) start(t *testing.T, answerSeconds int, env ...string) {
	g.addr = proctest.Addresses(t, 1)[0]
	_, port, _ := net.SplitHostPort(g.addr)
	own := []string{"PORT=" + port, fmt.Sprint("ANSWER_SECONDS=", answerSeconds), "DRAIN_SECONDS=180",
		"CUSTOMERS=" + filepath.Join(g.dir, "customers.json")}
	g.process = proctest.Start(t, proc.Spec{
		Program: g.command[0], Args: g.command[1:], Env: slices.Concat(g.env, own, env),
		Ready: launchkit.TCPReady(g.addr),
	})
}

// killNode also closes the node's proxy, so that the gateway's connections are refused.
func (g *testedGateway) killNode(i int) {
	g.proxies[i].Close()
	g.nodes[i].kill()
}

// run runs a case with a new customer.
func (g *testedGateway) run(t *testing.T, name string, f func(*testing.T)) {
	g.customer = g.unused[0]
	g.unused = g.unused[1:]
	g.mu.Lock()
	g.inject, g.tries = nil, map[nodeCall]int{}
	g.mu.Unlock()
	t.Run(name, f)
}

func (g *testedGateway) upstream(answer http.HandlerFunc) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.answer = answer
}

// upstreamSends makes the upstream answer each call with these events.
func (g *testedGateway) upstreamSends(events string) {
	g.upstream(func(w http.ResponseWriter, _ *http.Request) { sendEvents(w, events) })
}

// forbidUpstream fails the test if a call reaches the upstream.
func (g *testedGateway) forbidUpstream(t *testing.T) {
	g.upstream(func(http.ResponseWriter, *http.Request) { t.Error("the call has reached the upstream") })
}

// setFaults lets inject choose the fault of each call for the rest of the case. inject may block.
func (g *testedGateway) setFaults(inject func(nodeCall) proxyFault) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inject = inject
}

// triesOf returns how often the gateway has sent a call in this case.
func (g *testedGateway) triesOf(call nodeCall) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.tries[call]
}

// faultOf counts a try, and returns its fault.
func (g *testedGateway) faultOf(call nodeCall) proxyFault {
	g.mu.Lock()
	g.tries[call]++
	inject := g.inject
	g.mu.Unlock()
	if inject == nil {
		return forwardCall
	}
	return inject(call)
}

func (g *testedGateway) proxy(w http.ResponseWriter, r *http.Request, node string) {
	body, _ := io.ReadAll(r.Body)
	var fields struct{ Limit string }
	json.Unmarshal(body, &fields)
	fault := g.faultOf(nodeCall{r.URL.Path, fields.Limit})
	if fault == refuseCall {
		w.WriteHeader(http.StatusServiceUnavailable)
		io.WriteString(w, `{"type":"urn:jatah:problem:not-ready"}`)
		return
	}
	if fault == denyByShare {
		w.WriteHeader(http.StatusTooManyRequests)
		io.WriteString(w, `{"allowed":false,"violated":["tokens"],"results":[{"allowed":true},
			{"allowed":false,"source":"fallback","empty_share":true,"retry_after_ms":1000},{"allowed":true}]}`)
		return
	}
	req, _ := http.NewRequest(r.Method, "http://"+node+r.URL.Path, bytes.NewReader(body))
	req.Header = r.Header.Clone()
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	defer resp.Body.Close()
	if fault == loseResponse {
		panic(http.ErrAbortHandler)
	}
	if r.URL.Path != "/v1/take-all" && resp.StatusCode == http.StatusOK {
		g.corrections.Add(1)
	}
	w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
	w.WriteHeader(resp.StatusCode)
	io.Copy(w, resp.Body)
}

// send sends a request with a prompt of chatPrompt tokens. bound is the member of JSON that limits the output.
func (g *testedGateway) send(ctx context.Context, bound string) (*http.Response, error) {
	chat := `{"model":"m","messages":[{"role":"user","content":"hi"}],` + bound + "}"
	body := strings.NewReader(fmt.Sprintf("%-*s", chatBytes, chat))
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+g.addr+"/v1/chat/completions", body)
	req.Header.Set("Authorization", "Bearer "+g.customer)
	req.Close = true
	return (&http.Client{Timeout: patience}).Do(req)
}

// call sends a request whose estimate is chatEstimate.
func (g *testedGateway) call(t *testing.T) *http.Response {
	t.Helper()
	resp, err := g.send(t.Context(), chatMaxTokens)
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

func (g *testedGateway) wantAnswer(t *testing.T, status int, body string) http.Header {
	t.Helper()
	resp := g.call(t)
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	expect.Equal(t, "error", err, nil)
	expect.Equal(t, "status", resp.StatusCode, status)
	expect.Equal(t, "body", string(got), body)
	return resp.Header
}

// hangUpAfterAWord reports whether the word has arrived.
func (g *testedGateway) hangUpAfterAWord(t *testing.T) bool {
	t.Helper()
	resp := g.call(t)
	defer resp.Body.Close()
	line, _ := bufio.NewReader(resp.Body).ReadString('\n')
	return line+"\n" == wordEvent
}

// peek returns the state of a customer under one of the gateway's limits.
func (g *testedGateway) peek(t *testing.T, limit, customer string) (state client.State) {
	t.Helper()
	limiter := g.node.Limiter(limit)
	if limit == "budget" {
		limiter = limiter.With(client.Quota{Rate: fmt.Sprint(chatBudget, "/month")})
	}
	wait(t, "a look at "+limit, func() bool {
		var err error
		state, err = limiter.Peek(t.Context(), client.Key{customer})
		return err == nil
	})
	return state
}

// wantSpent waits until both limits on tokens have this usage, because a correction may follow its response.
func (g *testedGateway) wantSpent(t *testing.T, tokens int64) {
	t.Helper()
	var bucket, budget client.State
	defer func() {
		if t.Failed() {
			t.Logf("the usage is %d under tokens, and %d under budget", bucket.Spent, budget.Spent)
		}
	}()
	wait(t, fmt.Sprint("a usage of ", tokens), func() bool {
		bucket, budget = g.peek(t, "tokens", g.customer), g.peek(t, "budget", g.customer)
		return bucket.Spent == tokens && budget.Spent == tokens
	})
	expect.Equal(t, "remaining budget", budget.Remaining, chatBudget-tokens)
	g.spent[g.customer] = tokens
}

// wantRequests checks how many calls have counted toward the limit on requests. A peek can lag by a tick.
func (g *testedGateway) wantRequests(t *testing.T, n int64) {
	t.Helper()
	counted := func() int64 { return g.peek(t, "requests", g.customer).Spent }
	wait(t, "a request that has counted", func() bool { return counted() >= n })
	expect.Equal(t, "requests that have counted", counted(), n)
}

// beginStop signals the gateway, and waits until it accepts no more calls.
func (g *testedGateway) beginStop(t *testing.T) {
	t.Helper()
	if err := g.process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	wait(t, "the gateway closing its port", func() bool { return launchkit.TCPReady(g.addr)(t.Context()) != nil })
}

// wantNoLaterCorrections waits for the end of the gateway, and checks each customer's usage once more. wantSpent alone
// could succeed just before a correction that should not have been sent.
func (g *testedGateway) wantNoLaterCorrections(t *testing.T) {
	t.Helper()
	proctest.ExitCode(t, g.process)
	for customer, tokens := range g.spent {
		for _, limit := range []string{"tokens", "budget"} {
			expect.Equal(t, "the final usage of "+customer+" under "+limit, g.peek(t, limit, customer).Spent, tokens)
		}
	}
}
