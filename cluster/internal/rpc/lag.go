package rpc

import "time"

// An endpoint lags while responses arrive over UDP, but too late. Nodes are overloaded then, so a silent peer is
// probably slow too, and dialing it would add to the overload. Where UDP fails, an endpoint does not lag.
const (
	lagLasts = 2 * time.Second  // after a late response
	maxLag   = 10 * time.Second // bounds TestUDP, so that a node that always lags still finds a failed link
)

// lag returns for how much longer the endpoint lags, which may be negative.
func (e *Endpoint) lag() time.Duration { return time.Until(*e.lagsUntil.Load()) }

// noteLateResponse handles a response whose request has already finished.
func (p *Peer) noteLateResponse(via hop, refutesTest bool) {
	now := time.Now()
	// A relay doubles the packets wherever the direct link works, so a second response then shows no overload.
	isDoubled := via == hopFromRelay || p.Relay() != nil
	p.calls.mu.Lock()
	defer p.calls.mu.Unlock()
	overloaded := !isDoubled && p.calls.budget.Needless(p.clock(now))
	if refutesTest || overloaded && p.udpWorks.Load() {
		p.e.lagsUntil.Store(new(now.Add(lagLasts)))
	}
}

// OnlySlow reports whether the endpoint lags, and a packet of the peer has arrived since the last call.
func (p *Peer) OnlySlow() bool {
	received := p.Received()
	return p.lastReceived.Swap(received) != received && p.e.lag() > 0
}
