package daemon

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

// The node's start can fail at its port and at its files, with the same errors of the system.
func TestOnlyAFailedListenIsBlamedOnTheAddress(t *testing.T) {
	file := fmt.Errorf("state_dir: %w", &fs.PathError{Op: "mkdir", Path: "/var/lib/jatah", Err: syscall.EACCES})
	if err := explainListen(file, "cluster.bind", "--bind"); !errors.Is(err, file) {
		t.Errorf("a directory that is not writable: %v", err)
	}
	port := fmt.Errorf("bind: %w", &net.OpError{Op: "listen", Addr: &net.TCPAddr{Port: 80}, Err: syscall.EACCES})
	if err := explainListen(port, "cluster.bind", "--bind"); !expect.InOrder(err.Error(), ":80 ... denied ... --bind") {
		t.Errorf("a privileged port: %v", err)
	}
}

func TestTheGateIsOpenOnlyWhileTheNodeMayGetRequests(t *testing.T) {
	g := &gate{}
	api := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "api") })
	expect := func(when, path string, status int, body string) {
		t.Helper()
		w := httptest.NewRecorder()
		g.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		testhttp.Want(t, when+": "+path, w, status, body)
	}
	expect("joining", "/healthz", 200, "ok")
	expect("joining", "/readyz", 503, "joining")
	expect("joining", "/v1/take", 503, "joining")
	g.open(api)
	expect("open", "/healthz", 200, "api")
	expect("open", "/readyz", 200, "api")
	expect("open", "/v1/take", 200, "api")
	g.leave()
	expect("leaving", "/healthz", 200, "api")
	expect("leaving", "/readyz", 503, "leaving")
	expect("leaving", "/v1/take", 200, "api")
}
