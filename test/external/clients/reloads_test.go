//go:build unix

package clients

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

var reloads = []scenario{{name: "Caddy", run: caddyReloads}, {name: "HAProxy", run: haproxyReloads}}

// Caddy cuts its upgraded connections at each reload.
func caddyReloads(s *scene) {
	ports, dir := proctest.Addresses(s.T, 2), s.TempDir()
	config := fmt.Sprintf(`{"admin":{"listen":%q,"config":{"persist":false}},
"storage":{"module":"file_system","root":%q},
"apps":{"http":{"servers":{"s":{"listen":[%q],"automatic_https":{"disable":true},
"routes":[{"handle":[{"handler":"reverse_proxy","upstreams":[{"dial":%q}]}]}]}}}}}`,
		ports[0], dir, ports[1], s.slowLink())
	args := []string{"run", "--config", proctest.WriteFile(s.T, dir, "caddy.json", config)}
	proctest.Start(s.T, proc.Spec{Program: "caddy", Args: args, Ready: launch.TCPReady(ports[1])})
	s.takeThroughReloads(ports[1], func() {
		r, err := http.NewRequestWithContext(s.Context(), http.MethodPost, "http://"+ports[0]+"/load",
			strings.NewReader(config))
		check(s.T, err)
		r.Header = http.Header{"Content-Type": {"application/json"}, "Cache-Control": {"must-revalidate"}}
		resp, err := web.Do(r)
		check(s.T, err)
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			s.Fatalf("the reload got %s", resp.Status)
		}
	})
}

// HAProxy cuts them after hard-stop-after. Here it adds no header.
func haproxyReloads(s *scene) {
	r := relays["HAProxy"]
	r.args = append([]string{"-W"}, r.args...)
	r.head = strings.Replace(r.head, "global\n", "global\n hard-stop-after 1s\n", 1)
	ports, master := r.run(s.T, []string{s.slowLink()})
	s.takeThroughReloads(ports[0], func() { check(s.T, master.Signal(syscall.SIGUSR2)) })
}

// takeThroughReloads takes without a pause during five reloads. On a stream, nearly each of them would fail a take. A
// POST fails only in the rare case that it crosses the close of an idle connection.
func (s *scene) takeThroughReloads(proxy string, reload func()) {
	s.connect(op{Addrs: []string{proxy}})
	var stop atomic.Bool
	defer stop.Store(true)
	result := make(chan []string, 1)
	go func() {
		var failures []string
		for !stop.Load() {
			if r, err := s.call(s.op("take", "large", 1)); err != nil || !r.Allowed {
				failures = append(failures, fmt.Sprint(r.Detail, " ", err))
			}
		}
		result <- failures
	}()
	for range 5 {
		time.Sleep(1500 * time.Millisecond)
		reload()
	}
	time.Sleep(1500 * time.Millisecond)
	stop.Store(true)
	failures := <-result
	if s.Logf("%d takes have failed", len(failures)); len(failures) > 2 {
		s.Errorf("five reloads have failed these takes: %q", failures)
	}
}

// slowLink returns the address of a link to a node. It delays each answer, so a take is nearly always in flight.
func (s *scene) slowLink() string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(s.T, err)
	s.Cleanup(func() { ln.Close() })
	go func() {
		for near, err := ln.Accept(); err == nil; near, err = ln.Accept() {
			far, err := net.Dial("tcp", s.cluster.http[0])
			if err != nil {
				near.Close()
				continue
			}
			go func() { defer far.Close(); io.Copy(far, near) }()
			go func() { defer near.Close(); io.Copy(slowWriter{near}, far) }()
		}
	}()
	return ln.Addr().String()
}

type slowWriter struct{ to io.Writer }

func (w slowWriter) Write(b []byte) (int, error) {
	time.Sleep(100 * time.Millisecond)
	return w.to.Write(b)
}
