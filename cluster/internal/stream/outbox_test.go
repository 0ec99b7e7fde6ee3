package stream

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// smallSocket takes only as many bytes at once as the test allows.
type smallSocket struct {
	net.Conn
	space atomic.Int64
}

func (s *smallSocket) TryWrite(b []byte) (written int) {
	if b = b[:min(len(b), int(s.space.Swap(0)))]; len(b) > 0 {
		written, _ = s.Write(b)
	}
	return written
}

func pairOnSmallSocket(t *testing.T) (socket *smallSocket, dialed, accepted *Stream) {
	t.Helper()
	server := newEnd(t, 1)
	socket = &smallSocket{Conn: server.dial()}
	dialed, err := newEnd(t, 0).Connect(socket, helloOn(socket), 1)
	if err != nil {
		t.Fatal(err)
	}
	return socket, dialed, <-server.accepted
}

func TestPacketsStayInOrderAfterPartialWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		socket, dialed, accepted := pairOnSmallSocket(t)
		received, rng := collect(accepted), rand.New(rand.NewPCG(scale.FirstSeed(), 0))
		var sent []string
		for i := range 500 {
			sent = append(sent, fmt.Sprintf("%*d", rng.IntN(2*maxDirect), i))
			socket.space.Store(rng.Int64N(2 * maxDirect))
			expect.Equal(t, "error", dialed.SendPacket([]byte(sent[i]), false), nil)
			if rng.IntN(2) == 0 && !slices.Equal(received(), sent) {
				t.Fatalf("of %d packets, %d have arrived, or they differ", len(sent), len(received()))
			}
		}
		synctest.Wait()
		socket.space.Store(maxDirect)
		_ = dialed.SendPacket([]byte("last"), false)
		expect.Equal(t, "the sender has written by itself", socket.space.Load() == 0, true)
	})
}

func TestAFullSocketNeverBlocksASender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, dialed, accepted := pairOnSmallSocket(t)
		sent := 0
		for dialed.SendPacket(make([]byte, maxDirect), false) == nil {
			sent++
		}
		synctest.Wait()
		expect.InRange(t, "bytes in the outbox", len(dialed.out.pending()), 1, maxPending)
		expect.Equal(t, "packets received", len(collect(accepted)()), sent)
	})
}
