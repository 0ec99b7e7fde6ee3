//go:build unix

package clients

import (
	"context"
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

// A server that waits for a quorum decides nothing, so it must not stop the fallback.
func firstServerBack(s *scene) {
	free := proctest.Addresses(s.T, 3)
	proctest.Start(s.T, proc.Spec{
		Program: s.cluster.program,
		Ready:   proc.HTTPReady("http://" + free[0] + "/v1/cluster"),
		Args: []string{
			"serve", "--http", free[0], "--bind", free[1], "--join", free[2], "--expect", "3", "--limit", "api=1/h",
		},
	})
	s.connect(op{Addrs: free[:1], Timeout: 1000})
	s.eachFramework(func(framework, key string) {
		s.wantStatuses(s.app(framework, layer{Limit: "api"}), key, []int{200, 200, 200})
	})
}

// A returningNode fails the takes of the key "down" as a proxy without a backend does, and denies all others. It
// answers keys that begin with "held" only after release.
type returningNode struct {
	url     string
	held    atomic.Int64
	release func()
}

func (s *scene) returningNode() *returningNode {
	released, release := context.WithCancel(s.Context())
	n := &returningNode{release: release}
	n.url = serve(s.T, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // fails only if the client is gone
		if strings.Contains(string(body), `"down"`) {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		if strings.Contains(string(body), `"held`) {
			n.held.Add(1)
			<-released.Done()
		}
		io.WriteString(w, `{"results":[{"allowed":false,"retry_after_ms":1}]}`)
	})
	return n
}

// No visitor waits for the probe. Meanwhile no other request reaches the node, which would deny it.
func oneProbe(s *scene) {
	s.eachFramework(func(framework, key string) {
		node := s.returningNode()
		s.connect(op{Addrs: []string{node.url}})
		local, deny := s.app(framework, layer{Limit: "api"}), s.app(framework, layer{Limit: "api", Fallback: "deny"})
		s.wantStatuses(local, "down", []int{200})
		s.wantStatuses(local, "held", []int{200})
		eventually(s.T, "the probe arrives", func() bool { return node.held.Load() == 1 })
		before := s.reported()
		s.wantStatuses(local, key, []int{200, 200, 200})
		s.wantStatuses(deny, key, []int{503})
		if n := s.reported() - before; n != 4 {
			s.Errorf("%s: got %d reports, want 4", framework, n)
		}

		// The answer to another call ends the outage, although the probe still waits.
		s.want(s.op("take", "api", 1), "denied")
		s.wantStatuses(local, key, []int{429})
		node.release()
	})
}

// The nodes may have returned while the application was idle, so after ten timeouts a request asks them again.
func idleAfterOutage(s *scene) {
	const timeout = 200
	node := s.returningNode()
	eventually(s.T, "the node decides the first request", func() bool { // a slow machine can miss so short a timeout
		s.connect(op{Addrs: []string{node.url}, Timeout: timeout})
		url := s.app(s.frameworks[0], layer{Limit: "api"})
		s.wantStatuses(url, "down", []int{200})
		time.Sleep(11 * timeout * time.Millisecond)
		return s.get(url, "back").status == 429
	})
}

// refused matches each language's error for a closed port.
const refused = "(?is).*refused"

// A wrong address looks like an outage, and the application serves traffic. So every error must name the cause, also
// for the requests that no longer ask a node.
func wrongAddress(s *scene) {
	s.eachFramework(func(framework, key string) {
		s.connect(op{Addrs: []string{"127.0.0.1:1"}})
		url := s.app(framework, layer{Limit: "api"})
		for range 3 {
			s.wantStatuses(url, key, []int{200})
			s.wantReport(saysGuessed + refused)
		}
	})
}

// No outage explains these failures, and they do not heal, so a guessed limit would replace a strict one for good.
func mismatch(s *scene) {
	untrusted := httptest.NewUnstartedServer(app)
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	defer untrusted.Close()
	notHTTP := serve(s.T, func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		conn, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(conn, "-ERR unknown command\r\n\r\n")
		conn.Close()
	})
	const tlsCause = "(?i)certificate|tls|ssl|https"
	for addr, cause := range map[string]string{
		untrusted.URL: "(?i)certificate",
		strings.Replace(s.secure, "127.0.0.1", "localhost", 1): "(?i)certificate|altnames",
		s.serveTLS(app, tls.RequireAnyClientCert):              tlsCause,
		strings.Replace(serve(s.T, app), "http", "https", 1):   tlsCause,
		notHTTP: "no response from",
	} {
		s.eachFramework(func(framework, key string) {
			settings := op{Addrs: []string{addr}}
			if addr != notHTTP {
				settings.CAFile = s.caFile
			}
			s.connect(settings)
			s.wantStatuses(s.app(framework, layer{Limit: "api"}), key+addr, []int{503, 503, 503})
			s.wantReport(cause)
		})
	}
}

// Event loops resolve names in a thread pool, which a visitor can fill with the application's work.
func busyThreadPool(s *scene) {
	node := serve(s.T, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close") // each take needs an address
		io.WriteString(w, `{"results":[{"allowed":false,"retry_after_ms":1}]}`)
	})
	start := func() (url string) {
		s.connect(op{Addrs: []string{strings.Replace(node, "127.0.0.1", "localhost", 1)}, Timeout: 3000})
		return s.app(s.frameworks[0], layer{Limit: "api"})
	}
	url := start()
	s.wantStatuses(url, "before", []int{429})

	pipe := filepath.Join(s.TempDir(), "pipe")
	check(s.T, syscall.Mkfifo(pipe, 0o600))
	s.do(op{Op: "fill_pool", Pipe: pipe})
	defer func() {
		writer, err := os.OpenFile(pipe, os.O_RDWR, 0)
		check(s.T, err)
		check(s.T, os.Remove(pipe))
		s.cluster.t.Cleanup(func() { writer.Close() }) // a thread may be about to open it
	}()
	s.wantStatuses(url, "known name", []int{429})
	// Node has no other threads for a first lookup.
	s.wantStatuses(start(), "new name", map[string][]int{"python-async": {429}, "node": {503}}[s.name])
}
