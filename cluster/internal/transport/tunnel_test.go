package transport

import (
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/jatah-io/jatah/cluster/internal/datagram"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// While the handler is stuck, a tunnel's datagrams wait in bounded memory, and urgent ones still arrive.
func TestATunnelQueuesBoundedMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var urgent, drops int
		tr := newTransport(nil, netip.AddrPort{}, nil, func(b []byte) {
			if string(b) == "urgent" {
				urgent++
				return
			}
			<-t.Context().Done()
		}, func() { drops++ })
		defer tr.cancel()
		codec, err := datagram.New("jatah", nil)
		expect.Is(t, "New", err, nil)
		large := codec.Encode(make([]byte, maxDatagram-codec.TrailerSize(), maxDatagram))
		for range datagramQueue {
			tr.Inject(large, nil)
		}
		tr.Inject(append([]byte{UrgentPrefix}, "urgent"...), nil)
		expect.InRange(t, "bytes that wait", (datagramQueue-drops)*len(large), packetQueueBytes, 2*packetQueueBytes)
		expect.Equal(t, "urgent datagrams", urgent, 1)
	})
}
