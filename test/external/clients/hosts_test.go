//go:build unix

package clients

// These scenarios cover what surrounds a client: the application's server, its bundler and its tests.

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Some servers ask the kernel for the address only when they need it, and get none if the visitor has left by then.
func blockedVisitorHangsUp(s *scene) {
	s.connect(op{Addrs: s.cluster.http[:1]}) // the node that learns of the block first
	s.block(s.cluster.http[0], "large", "127.0.0.1")
	for _, framework := range s.frameworks {
		url := s.app(framework, layer{Limit: "large", ByAddress: true})
		before := s.do(op{Op: "served"}).Count
		for range 5 {
			s.sendAndLeave(url, "/after-hang-up", false)
			if framework != "fetch" { // a Request does not show a reset that its server has yet to notice
				s.sendAndLeave(url, "/", true)
			}
		}
		s.wantStatuses(url, "", []int{429})
		time.Sleep(200 * time.Millisecond) // lets a faulty middleware call the handler
		if n := s.do(op{Op: "served"}).Count - before; n != 0 {
			s.Errorf("%s: the handler ran for %d blocked requests", framework, n)
		}
	}
}

// sendAndLeave sends a request, and at once closes or resets the connection.
func (s *scene) sendAndLeave(url, path string, reset bool) {
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	check(s.T, err)
	defer conn.Close()
	if reset {
		check(s.T, conn.(*net.TCPConn).SetLinger(0))
	}
	_, err = io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: shop\r\n\r\n")
	check(s.T, err)
}

// On a unix socket, no visitor has an address. That must not look like a hang-up.
func unixSocket(s *scene) {
	dir, err := os.MkdirTemp("", "") // the path of TempDir can be too long for a socket
	check(s.T, err)
	defer os.RemoveAll(dir)
	for _, framework := range s.frameworks {
		socket := filepath.Join(dir, framework)
		s.do(op{Op: "serve", Framework: framework, Socket: socket, Layers: []layer{{Limit: "api", ByAddress: true}}})
		dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }
		visitor := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
		resp, err := visitor.Get("http://shop/")
		check(s.T, err)
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK || resp.Header.Get("RateLimit") == "" {
			s.Errorf("%s: got %s with %v, want a 200 that has counted", framework, resp.Status, resp.Header)
		}
	}
}

// A handshake counts as one request.
func webSockets(s *scene) {
	handshake := []string{"Connection", "Upgrade", "Upgrade", "websocket",
		"Sec-WebSocket-Version", "13", "Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="}
	s.eachFramework(func(framework, key string) {
		url := s.app(framework, layer{Limit: "web"})
		s.wantStatuses(url, key, []int{101, 101}, handshake...)
		if got := s.get(url, key, handshake...); got.status != 429 || got.header.Get("Retry-After") == "" {
			s.Errorf("%s: got %v, want a 429 with Retry-After", framework, got)
		}
	})
	s.connect(op{Addrs: []string{"127.0.0.1:1"}})
	s.wantStatuses(s.app(s.frameworks[0], layer{Limit: "web", Fallback: "deny"}), "down", []int{503}, handshake...)
}

// The package runs in a bundle of either format. Next.js makes several bundles, so the middleware of one copy must also
// accept the client of another, and recognize its errors.
func bundles(s *scene) {
	for _, file := range []string{"bundle.cjs", "bundle.mjs"} {
		s.connect(op{Addrs: s.cluster.http, Bundle: file})
		s.want(s.op("take", "api", 1), "allowed")
		s.want(s.op("take", "no-such-limit", 1), "invalid")
		s.connect(op{Addrs: []string{"127.0.0.1:1"}, Bundle: file})
		s.eachFramework(func(framework, key string) {
			s.wantStatuses(s.app(framework, layer{Limit: "api"}), key, []int{200})
		})
	}
}

// One test of an application fakes the timers. The shared client works during that test, and afterwards.
func fakeTimers(s *scene) {
	s.want(s.op("take_with_fake_timers", "api", 1), "allowed")
	if !s.Failed() { // it would hang
		s.want(s.op("take", "api", 1), "allowed")
	}
}
