//go:build !386

package connections

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// Left alone, Linux takes up to 4 MiB for each such client, and charges them to the container.
func TestTheKernelQueuesLittleForAClientThatDoesNotRead(t *testing.T) {
	for _, port := range []Port{HTTP, Envoy} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		expect.Is(t, "Listen", err, nil)
		defer ln.Close()
		client, err := net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
		expect.Is(t, "Dial", err, nil)
		defer client.Close()
		expect.Is(t, "SetReadBuffer", client.SetReadBuffer(64<<10), nil)
		server, err := New(chart).Listen(ln, port).Accept()
		expect.Is(t, "Accept", err, nil)

		response := make([]byte, 8*mib)
		_ = server.SetWriteDeadline(time.Now().Add(50 * time.Millisecond))
		taken, _ := server.Write(response)
		expect.InRange(t, "bytes in the buffers of both ends", taken, 0, 256<<10)

		_ = server.SetWriteDeadline(time.Time{})
		go func() {
			defer server.Close()
			_, _ = server.Write(response[taken:])
		}()
		received, err := io.Copy(io.Discard, client)
		expect.Is(t, "reading the rest", err, nil)
		expect.Equal(t, "bytes for a client that reads", int(received), len(response))
	}
}
