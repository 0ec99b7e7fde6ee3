//go:build system

package process

import (
	"bufio"
	"bytes"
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
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/proc"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// testedGateway is a gateway with its upstream, and with a proxy before each node that can lose answers.
type testedGateway struct {
	command  []string
	env      []string
	dir      string
	node     *client.Client
	billing  time.Time // the next billing day of all customers
	unused   []string  // customers; a name is also the API key
	customer string    // of the running case
	process  *proc.Process
	addr     string

	mu     sync.Mutex
	answer http.HandlerFunc
	faulty bool
	tries  map[string][]string // by path: the nodes that were asked since the faults began
}

func newTestedGateway(t *testing.T, nodes []*server, command []string) *testedGateway {
	g := &testedGateway{command: command, dir: t.TempDir(), node: nodes[0].client()}
	g.billing = time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, 10)
	if g.billing.Day() == 1 { // That is also the limit's own day.
		g.billing = g.billing.AddDate(0, 0, 1)
	}
	customers := map[string]any{}
	for i := range 20 {
		name := fmt.Sprint(filepath.Base(t.Name()), i)
		customers[name] = map[string]any{"name": name, "monthly_tokens": chatBudget, "billing_day": g.billing.Day()}
		g.unused = append(g.unused, name)
	}
	file, _ := json.Marshal(customers)
	writeFile(t, g.dir, "customers.json", string(file))
	listen := func(h http.HandlerFunc) string {
		srv := httptest.NewServer(h)
		t.Cleanup(srv.Close)
		return srv.URL
	}
	var urls []string
	for _, s := range nodes {
		urls = append(urls, listen(func(w http.ResponseWriter, r *http.Request) { g.proxy(w, r, s.http) }))
	}
	upstream := listen(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if !bytes.Contains(body, []byte("include_usage")) || r.Header.Get("Authorization") != "Bearer sesame" {
			t.Errorf("the upstream got %s with %v", body, r.Header)
		}
		g.mu.Lock()
		answer := g.answer
		g.mu.Unlock()
		answer(w, r)
	})
	g.env = append(proctest.WithoutSettings(os.Environ()), "JATAH_URLS="+strings.Join(urls, ","),
		"UPSTREAM_URL="+upstream, "UPSTREAM_TOKEN=sesame", "no_proxy=127.0.0.1")
	return g
}

// start runs a new gateway.
func (g *testedGateway) start(t *testing.T, answerSeconds int) {
	g.addr = proctest.Addresses(t, 1)[0]
	_, port, _ := net.SplitHostPort(g.addr)
	own := []string{"PORT=" + port, fmt.Sprint("ANSWER_SECONDS=", answerSeconds),
		"CUSTOMERS=" + filepath.Join(g.dir, "customers.json")}
	g.process = proctest.Start(t, proc.Spec{
		Program: g.command[0], Args: g.command[1:], Env: slices.Concat(g.env, own), Ready: proc.TCPReady(g.addr),
	})
}

// run runs a case with a new customer.
func (g *testedGateway) run(t *testing.T, name string, f func(*testing.T)) {
	g.customer = g.unused[0]
	g.unused = g.unused[1:]
	t.Run(name, f)
}

func (g *testedGateway) upstream(answer http.HandlerFunc) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.answer = answer
}

func (g *testedGateway) setFaults(on bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.faulty = on
	g.tries = map[string][]string{}
}

func (g *testedGateway) triedNodes(path string) []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.tries[path])
}

// countTry returns the number of this try, from 1, or 0 if there are no faults.
func (g *testedGateway) countTry(path, node string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.faulty {
		return 0
	}
	g.tries[path] = append(g.tries[path], node)
	return len(g.tries[path])
}

func (g *testedGateway) proxy(w http.ResponseWriter, r *http.Request, node string) {
	body, _ := io.ReadAll(r.Body)
	try := g.countTry(r.URL.Path, node)
	if try == 1 {
		w.WriteHeader(http.StatusServiceUnavailable)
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
	if try == 2 {
		panic(http.ErrAbortHandler)
	}
	w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
	w.WriteHeader(resp.StatusCode)
	io.Copy(w, resp.Body)
}

// call sends a request whose estimate is chatEstimate.
func (g *testedGateway) call(t *testing.T) *http.Response {
	t.Helper()
	body := fmt.Sprintf("%-*s", chatBytes, `{"model":"m","messages":[{"role":"user","content":"hi"}],"max_tokens":1000}`)
	req, _ := http.NewRequest(http.MethodPost, "http://"+g.addr+"/v1/chat/completions", strings.NewReader(body))
	req.Header.Set("Authorization", "Bearer "+g.customer)
	req.Close = true
	resp, err := (&http.Client{Timeout: patience}).Do(req)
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

func (g *testedGateway) budget(t *testing.T) (state client.State) {
	t.Helper()
	own := client.Plan{Rate: fmt.Sprint(chatBudget, "/month"), BillingDay: g.billing.Day()}
	wait(t, "a look at the budget", func() bool {
		var err error
		state, err = g.node.Limiter("budget").With(own).Peek(t.Context(), client.Key{g.customer})
		return err == nil
	})
	return state
}

// wantSpent waits until nothing is held, and checks the budget.
func (g *testedGateway) wantSpent(t *testing.T, tokens int64) {
	t.Helper()
	wait(t, "the reservation being settled", func() bool { return g.budget(t).Held == 0 })
	if state := g.budget(t); state.Spent != tokens || state.Remaining != chatBudget-tokens {
		t.Errorf("%d are spent and %d left, want %d spent of %d", state.Spent, state.Remaining, tokens, chatBudget)
	}
}
