//go:build unix

package clients

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/internal/proc"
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
		s.wantStatuses(s.app(framework, layer{Limit: "api", Fallback: "allow"}), key, []int{200, 200, 200})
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

// While the probe waits, no other request reaches the node, which would deny it.
func oneProbe(s *scene) {
	s.eachFramework(func(framework, key string) {
		node := s.returningNode()
		s.connect(op{Addrs: []string{node.url}})
		allow, deny := s.app(framework, layer{Limit: "api", Fallback: "allow"}), s.app(framework, layer{Limit: "api"})
		s.wantStatuses(allow, "down", []int{200})
		ctx, hangUp := context.WithCancel(s.Context())
		go visit(ctx, allow, "held", "*/*")
		eventually(s.T, "the probe arrives", func() bool { return node.held.Load() == 1 })
		hangUp()
		before := s.reported()
		s.wantStatuses(allow, key, []int{200, 200, 200})
		s.wantStatuses(deny, key, []int{503})
		if n := s.reported() - before; n != 4 {
			s.Errorf("%s: got %d reports, want 4", framework, n)
		}

		// The answer to another call ends the outage, although the probe still waits.
		s.want(s.op("take", "api", 1), "denied")
		s.wantStatuses(allow, key, []int{429})
		node.release()
	})
}

// The nodes may have returned while the application was idle, so a burst must not bypass them.
func idleAfterOutage(s *scene) {
	const timeout = 2000
	node := s.returningNode()
	s.connect(op{Addrs: []string{node.url}, Timeout: timeout})
	url := s.app(s.frameworks[0], layer{Limit: "api", Fallback: "allow"})
	s.wantStatuses(url, "down", []int{200})
	time.Sleep(timeout * time.Millisecond)
	var visitors sync.WaitGroup
	defer visitors.Wait()
	defer node.release()
	for i := range int64(2) {
		visitors.Go(func() { s.get(url, fmt.Sprint("held", i)) })
		eventually(s.T, "the take arrives", func() bool { return node.held.Load() > i })
	}
}

// A local limit counts the cost, but at most its burst, which is 2.
func localCost(s *scene) {
	s.connect(op{Addrs: proctest.Addresses(s.T, 1), Timeout: 200})
	s.eachFramework(func(framework, key string) {
		for cost, want := range map[int][]int{-1: {500}, 0: {200, 200, 200}, 2: {200, 429}, 25: {200, 429}} {
			url := s.app(framework, layer{Limit: "api", Fallback: "local", Functions: map[string]any{"cost": cost}})
			s.wantStatuses(url, fmt.Sprint(key, cost), want)
		}
	})
}

// Event loops resolve names in a thread pool, which a visitor can fill with the application's work.
func busyThreadPool(s *scene) {
	node := serve(s.T, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close") // each take needs an address
		io.WriteString(w, `{"results":[{"allowed":false,"retry_after_ms":1}]}`)
	})
	start := func() (url string) {
		s.connect(op{Addrs: []string{strings.Replace(node, "127.0.0.1", "localhost", 1)}, Timeout: 3000})
		return s.app(s.frameworks[0], layer{Limit: "api", Fallback: "allow"})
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
