//go:build unix

package clients

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
)

// A scene is one scenario with one client.
type scene struct {
	*testing.T
	*driver
	cluster        *cluster
	addrs          []string // at which the client calls the cluster
	secure, caFile string   // a separate node with a token and TLS
	startFault     func()
	faultDone      chan struct{}
}

// fault returns when the scenario's fault has happened.
func (s *scene) fault() {
	s.startFault()
	<-s.faultDone
}

func (s *scene) do(o op) reply {
	s.Helper()
	r, err := s.call(o)
	check(s.T, err)
	return r
}

// connect replaces the client. Its default timeout is too long for a slow machine to matter.
func (s *scene) connect(o op) {
	o.Op, o.Timeout = "new", cmp.Or(o.Timeout, 30_000)
	if r := s.do(o); r.Error != "" {
		s.Fatalf("creating the client: %s", r.Detail)
	}
}

// op returns a call for the scene's own key.
func (s *scene) op(name, limit string, cost int64) op {
	return op{Op: name, Limit: limit, Key: client.Key{s.Name(), "é &+"}, Cost: cost}
}

func (r reply) outcome() string {
	if r.Allowed {
		return "allowed"
	}
	return cmp.Or(r.Error, "denied")
}

func (s *scene) want(o op, want string) {
	s.Helper()
	if r := s.do(o); r.outcome() != want {
		s.Errorf("%s of %d from %s: got %s %s, want %s", o.Op, o.Cost, o.Limit, r.outcome(), r.Detail, want)
	}
}

func (s *scene) wantLeft(want int64) {
	s.Helper()
	if r := s.do(s.op("peek", "api", 0)); r.Remaining != want {
		s.Errorf("peek: got %+v, want %d left", r, want)
	}
}

// direct returns a Go client for one node.
func (s *scene) direct(addr string) *client.Client {
	c, err := client.New(client.Config{Addrs: []string{addr}, Timeout: time.Minute})
	check(s.T, err)
	return c
}

func (s *scene) block(addr, limit, key string) {
	override := map[string]any{"limit": limit, "key": key, "block": true}
	_, err := s.direct(addr).Do(s.Context(), http.MethodPut, "/v1/overrides", override)
	check(s.T, err)
}

// together runs the calls concurrently on one client.
func (s *scene) together(calls []op) []reply {
	s.Helper()
	return s.do(op{Op: "together", Calls: calls}).Replies
}

// state is what the owner knows about a key.
type state struct {
	Spent, Held int64
	Requested   client.Quota
}

// state reads a key without the client under test.
func (s *scene) state(limit string, key ...string) (got state) {
	s.Helper()
	query := url.Values{"limit": {limit}, "key": key}
	resp, err := web.Get("http://" + s.cluster.http[1] + "/v1/peek?" + query.Encode())
	check(s.T, err)
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		s.Fatalf("peek of %q: %s", key, resp.Status)
	}
	check(s.T, json.NewDecoder(resp.Body).Decode(&got))
	return got
}

func (s *scene) wantSpent(limit, key string, want int64) {
	s.Helper()
	if got := s.state(limit, key).Spent; got != want {
		s.Errorf("%s has spent %d tokens of %s, want %d", key, got, limit, want)
	}
}

// proxy returns an address that forwards to a node. It calls hold with the request's body before it passes the
// response on. It refuses a stream, whose takes hold would never see.
func (s *scene) proxy(node int, hold func(body string)) string {
	return serve(s.T, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			http.NotFound(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body) // the node rejects a body that is cut short
		r.Body, r.Host = io.NopCloser(bytes.NewReader(body)), s.cluster.http[node]
		forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: r.Host})
		forward.ModifyResponse = func(*http.Response) error {
			hold(string(body))
			return nil
		}
		forward.ServeHTTP(w, r)
	})
}

// serveTLS starts a server with the certificate of the secure node.
func (s *scene) serveTLS(h http.Handler, clients tls.ClientAuthType) (url string) {
	dir := filepath.Dir(s.caFile)
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "node.pem"), filepath.Join(dir, "node-key.pem"))
	check(s.T, err)
	server := httptest.NewUnstartedServer(h)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: clients}
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	s.Cleanup(server.Close)
	return server.URL
}

// app starts an application that answers "ok" to every request, behind the layers. The first is the outermost.
func (s *scene) app(framework string, layers ...layer) (url string) {
	s.Helper()
	r := s.do(op{Op: "serve", Framework: framework, Layers: layers})
	if r.Error != "" {
		s.Fatalf("%s: creating the middleware: %s", framework, r.Detail)
	}
	return r.URL
}

// eachFramework calls run with each framework of the client, and a key that nobody else uses.
func (s *scene) eachFramework(run func(framework, key string)) {
	for _, framework := range s.frameworks {
		run(framework, s.Name()+"/"+framework)
	}
}

func (s *scene) reported() int64 { return s.do(op{Op: "errors"}).Count }

// wantReport checks that the last reported error matches a regular expression.
func (s *scene) wantReport(pattern string) {
	s.Helper()
	if got := s.do(op{Op: "errors"}).Detail; !regexp.MustCompile(pattern).MatchString(got) {
		s.Errorf("got the report %q, want %q", got, pattern)
	}
}

type response struct {
	status int // 0 if the request failed, and then body is the error
	header http.Header
	body   string
}

// send sends the path byte for byte. The headers are pairs of name and value.
func send(ctx context.Context, method, url, path string, headers ...string) response {
	r, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return response{body: err.Error()}
	}
	r.URL.Opaque = path
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	resp, err := web.Do(r)
	if err != nil {
		return response{body: err.Error()}
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusSwitchingProtocols {
		return response{status: resp.StatusCode}
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return response{body: err.Error()}
	}
	return response{resp.StatusCode, resp.Header, string(body)}
}

func (s *scene) get(url, key string, headers ...string) response {
	return send(s.Context(), http.MethodGet, url, "/", append(headers, "X-Key", key)...)
}

// wantStatuses sends one request for each status.
func (s *scene) wantStatuses(url, key string, statuses []int, headers ...string) {
	s.Helper()
	for i, want := range statuses {
		if got := s.get(url, key, headers...); got.status != want {
			s.Errorf("%s %q, request %d: got %v, want %d", key, headers, i+1, got, want)
		}
	}
}

// waits matches the durations in a response, which depend on the clock.
var waits = regexp.MustCompile(`(;t=|Reset: |After: |_ms":)\d+`)

// visit returns the status of a response, followed by everything that the middleware has put into it.
func visit(ctx context.Context, url, key, accept string) string {
	r := send(ctx, http.MethodGet, url, "/", "X-Key", key, "Accept", accept, "Origin", "https://example.com")
	var b strings.Builder
	fmt.Fprintln(&b, r.status)
	r.header.WriteSubset(&b, map[string]bool{
		"Connection": true, "Content-Length": true, "Date": true, "Etag": true, "Server": true, "X-Powered-By": true,
		"Content-Type": r.status == http.StatusOK,
	})
	// Only a wait that equals Retry-After is replaced, so that any other number is a difference.
	body := strings.Replace(r.body, "again in "+r.header.Get("Retry-After")+" seconds", "again in N seconds", 1)
	return waits.ReplaceAllString(b.String()+body, "${1}N")
}

// wantUndecided checks that each framework reports a request without a decision, and responds with the status. The
// middleware is new, so it has learned no limit, and would serve the request in an outage.
func (s *scene) wantUndecided(l layer, key string, want int) {
	s.Helper()
	for _, framework := range s.frameworks {
		url := s.app(framework, l)
		before := s.reported()
		got := s.get(url, key)
		if n := s.reported() - before; got.status != want || n != 1 {
			s.Errorf("%s with %+v: got %d reports and %v, want 1 and %d", framework, l, n, got, want)
		}
	}
}
