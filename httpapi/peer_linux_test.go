package httpapi

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// connectAs returns the client's end of a connection that the user owns, the server's end, and a request on it.
func connectAs(t *testing.T, uid int, address string) (*net.TCPConn, net.Conn, *http.Request) {
	t.Helper()
	ln, err := net.Listen("tcp", address)
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { ln.Close() })
	to := *ln.Addr().(*net.TCPAddr)
	if to.IP.IsUnspecified() { // a container may have IPv6 sockets but no ::1
		to.IP = net.IPv4(127, 0, 0, 1)
	}
	runtime.LockOSThread() // the user of new sockets is a property of the thread
	defer runtime.UnlockOSThread()
	unix.Setfsuid(uid)
	client, err := net.DialTCP("tcp", nil, &to)
	was, _ := unix.SetfsuidRetUid(os.Geteuid())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	if was != uid {
		t.Skip("needs root, to act as another user")
	}
	server, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, server.LocalAddr())
	r, _ := http.NewRequestWithContext(ctx, "DELETE", "http://localhost/v1/keys", nil)
	r.RemoteAddr = server.RemoteAddr().String()
	return client, server, r
}

func TestAProxyWithoutHeadersGetsNoAdminCalls(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", ":0", "[::1]:0"} {
		t.Run(address, func(t *testing.T) {
			own, _, r := connectAs(t, os.Geteuid(), address)
			if p := notLocal(r); p != nil {
				t.Errorf("the node's own user is rejected: %s", p.detail)
			}
			if r.ProtoMinor = 0; notLocal(r) == nil {
				t.Error("HTTP/1.0 passes")
			}
			from, to := own.LocalAddr().(*net.TCPAddr), own.RemoteAddr().(*net.TCPAddr)
			if _, ok := findSocket(from.AddrPort(), to.AddrPort()); !ok {
				t.Skip("this kernel has no sock_diag")
			}
			for end, linger := range map[string]int{"closed": -1, "reset": 0} {
				proxy, server, r := connectAs(t, 65534, address)
				if notLocal(r) == nil {
					t.Error("another user passes")
				}
				proxy.SetLinger(linger)
				proxy.Close()
				io.Copy(io.Discard, server)
				server.(*net.TCPConn).SetNoDelay(true) // waits for the socket's lock, so the kernel has finished
				if notLocal(r) == nil {
					t.Errorf("another user passes once the connection is %s", end)
				}
			}
		})
	}
}
