//go:build unix

// This file uses Jatah's internal test kit, so leave it out when you copy the example.

package main

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/proc"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
)

func TestMain(m *testing.M) { proctest.Main(m, main) }

// Of two uploads, one ends after the signal and gets its response. The other never ends, and must not keep the service
// from closing its node.
func TestAStopFinishesRequestsButDoesNotWaitForever(t *testing.T) {
	_, port, _ := net.SplitHostPort(proctest.Addresses(t, 1)[0])
	addr := "127.0.0.1:" + port
	service := proctest.StartMain(t, proc.Spec{Env: []string{"PORT=" + port}, Ready: proc.TCPReady(addr)})

	const halfAnUpload = "POST / HTTP/1.1\r\nHost: shop\r\nContent-Length: 2\r\n\r\na"
	slow := send(t, addr, halfAnUpload)
	send(t, addr, halfAnUpload)
	for want := 7; remaining(t, addr) > max(want, 0); want-- { // until both uploads have taken their token
		time.Sleep(500 * time.Millisecond)
	}

	expect.Is(t, "signal", service.Signal(syscall.SIGTERM), nil)
	for proc.TCPReady(addr)(t.Context()) == nil {
		time.Sleep(10 * time.Millisecond)
	}
	io.WriteString(slow, "b")
	expect.Equal(t, "status", response(t, slow).StatusCode, http.StatusOK)
	select {
	case <-service.Ended():
		expect.Is(t, "exit", service.Err(), nil)
	case <-time.After(time.Minute):
		t.Error("the service still waits for the stalled upload")
	}
}

func send(t *testing.T, addr, request string) net.Conn {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	io.WriteString(conn, request)
	return conn
}

func response(t *testing.T, conn net.Conn) *http.Response {
	r, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// remaining takes a token, and returns how many are left.
func remaining(t *testing.T, addr string) int {
	n, err := strconv.Atoi(response(t, send(t, addr, "GET / HTTP/1.0\r\n\r\n")).Header.Get("X-RateLimit-Remaining"))
	if err != nil {
		t.Fatal(err)
	}
	return n
}
