package process

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	launchkit "github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/proctest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// Two uploads go to examples/service. One ends after the signal and gets its response. The other never ends, and must
// not keep the service from closing its node.
func TestTheExampleServiceFinishesRequestsButDoesNotWaitForever(t *testing.T) {
	scale.SkipIfSmall(t)
	besideOthers(t)
	program := buildProgram(t, "examples/service")
	_, port, _ := net.SplitHostPort(proctest.Addresses(t, 1)[0])
	addr := "127.0.0.1:" + port
	spec := proc.Spec{Program: program, Env: []string{"PORT=" + port}, Ready: launchkit.TCPReady(addr)}
	service := proctest.Start(t, spec)

	const halfAnUpload = "POST / HTTP/1.1\r\nHost: shop\r\nContent-Length: 2\r\n\r\na"
	slow := sendRaw(t, addr, halfAnUpload)
	sendRaw(t, addr, halfAnUpload)
	for want := 7; tokensLeft(t, addr) > max(want, 0); want-- { // until both uploads have taken their token
		time.Sleep(500 * time.Millisecond)
	}

	expect.Is(t, "signal", service.Signal(syscall.SIGTERM), nil)
	for launchkit.TCPReady(addr)(t.Context()) == nil {
		time.Sleep(10 * time.Millisecond)
	}
	io.WriteString(slow, "b")
	expect.Equal(t, "status", readResponse(t, slow).StatusCode, http.StatusOK)
	select {
	case <-service.Ended():
		expect.Is(t, "exit", service.Err(), nil)
	case <-time.After(time.Minute):
		t.Error("the service still waits for the stalled upload")
	}
}

func sendRaw(t *testing.T, addr, request string) net.Conn {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	io.WriteString(conn, request)
	return conn
}

func readResponse(t *testing.T, conn net.Conn) *http.Response {
	r, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// tokensLeft takes a token, and returns how many are left.
func tokensLeft(t *testing.T, addr string) int {
	response := readResponse(t, sendRaw(t, addr, "GET / HTTP/1.0\r\n\r\n"))
	n, err := strconv.Atoi(response.Header.Get("X-RateLimit-Remaining"))
	if err != nil {
		t.Fatal(err)
	}
	return n
}
