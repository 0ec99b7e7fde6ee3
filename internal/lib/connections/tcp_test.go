package connections

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestWrappedTCPKeepsDataDeadlinesAndTheEnd(t *testing.T) {
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	expect.Equal(t, "error of Listen", err, nil)
	defer ln.Close()
	dialed, err := net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
	expect.Equal(t, "error of Dial", err, nil)
	accepted, err := ln.AcceptTCP()
	expect.Equal(t, "error of Accept", err, nil)
	from, to := WrapTCP(dialed), WrapTCP(accepted)
	defer from.Close()

	_ = to.SetReadDeadline(time.Now().Add(time.Millisecond))
	_, err = to.Read(make([]byte, 1))
	expect.Equal(t, "error of an idle read", err, os.ErrDeadlineExceeded)
	if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "read" {
		t.Errorf("got %#v, which net/http would not recognize as an error of the network", err)
	}
	_ = to.SetReadDeadline(time.Time{})

	sent := bytes.Repeat([]byte("0123456"), 2<<20) // more than the kernel's buffers hold
	rest := sent
	if socket, ok := from.(interface{ TryWrite([]byte) int }); ok { // nobody reads yet, so it must give up
		for n := socket.TryWrite(rest); n > 0; n = socket.TryWrite(rest) {
			rest = rest[n:]
		}
	}
	go func() {
		defer from.(interface{ CloseWrite() error }).CloseWrite()
		_, _ = from.Write(rest)
	}()
	if got, err := io.ReadAll(to); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes arrived, or other ones: %v", len(got), len(sent), err)
	}
	_ = to.Close()
	_, err = to.Write(sent)
	expect.Equal(t, "error after Close", err, net.ErrClosed)
}
