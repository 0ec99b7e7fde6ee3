package rpc

import (
	"context"
	"time"
)

// echoTimeout is how long an echo request waits for a response by UDP, and then again for one by TCP.
const echoTimeout = 500 * time.Millisecond

// The first byte of an echo request selects how to respond. The rest is padding.
const (
	respondInPacket = iota
	respondInLargePacket
	respondInFullPacket // see TestUDP; the previous release responds in a small one
)

// TestUDP reports whether a full packet passes each way on [Link.UDP].
func (p *Peer) TestUDP(ctx context.Context, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := p.roundTrip(ctx, kindEcho, p.e.udpTest())
	return err == nil
}

// udpTest returns the body of the request and the response of TestUDP. It leaves one byte to mark them as urgent, or an
// overloaded peer would look like a failed link.
func (e *Endpoint) udpTest() []byte {
	body := make([]byte, e.MaxMessage()-1)
	body[0] = respondInFullPacket
	return body
}

func isUDPTest(echo []byte) bool { return len(echo) > 0 && echo[0] == respondInFullPacket }

// sendUDPTest sends the request or the response of TestUDP.
func (p *Peer) sendUDPTest(f frame) {
	if link, ok := p.currentPath().(Link); ok {
		f.session = anySession // makes the response as long as the request
		w := newPacket(p.out.header, f)
		defer packets.Put(w)
		_ = link.UDP().SendPacket(w.Bytes(), true)
	}
}

// Echo tests the direct link with a request of size bytes, asking for the response first in a packet and then in a
// large one. A size of MaxMessage fills a packet, and more needs Path.SendLarge. took is 0 unless the first came back.
func (p *Peer) Echo(ctx context.Context, size int) (arrived bool, took time.Duration) {
	for _, resp := range []byte{respondInPacket, respondInLargePacket} {
		step, cancel := context.WithTimeout(ctx, echoTimeout)
		begin := time.Now()
		body := make([]byte, size)
		body[0] = resp
		_, err := p.roundTrip(step, kindEcho, body)
		cancel()
		if err == nil {
			if resp == respondInPacket {
				took = max(1, time.Since(begin))
			}
			return true, took
		}
	}
	return false, 0
}

// handleEcho returns the response to an echo request.
func (e *Endpoint) handleEcho(request []byte) []byte {
	if len(request) > 0 && request[0] == respondInLargePacket {
		return make([]byte, e.space) // too large for a packet
	}
	if isUDPTest(request) {
		return e.udpTest()
	}
	return nil
}
