package clientip

import (
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
)

const (
	sampleAll   = 1000 // the first requests are all looked at, so a wrong setup shows in the first test
	sampleOneIn = 64   // later requests rarely take the lock

	hiddenClients = 5  // score at which an address is reported as a proxy
	sameClient    = 50 // score at which an address is reported as the only client
	otherClient   = 9  // another client lowers that score by this, so the score grows only above 90 % of the requests
)

// traffic collects signs that many visitors share one key. A single request proves nothing, because a client can write
// any header. For the same reason the signs lead to a warning, and never to trust.
type traffic struct {
	sampled atomic.Int64

	mu           sync.Mutex
	behind       string // the latest entry that stood behind a client
	hiddenScore  int
	hiddenLogged bool
	client       netip.Addr // the candidate for the only client
	sameScore    int
	sameLogged   bool
}

// samples reports whether the present request is looked at.
func (w *warnings) samples() bool {
	if w.traffic.sampled.Load() >= sampleAll {
		return rand.IntN(sampleOneIn) == 0
	}
	w.traffic.sampled.Add(1)
	return true
}

// hiddenProxy warns if most clients forward for changing addresses, as an untrusted balancer or CDN does.
// behind is the header's entry to the left of the client, or "".
func (w *warnings) hiddenProxy(client netip.Addr, behind string) {
	t := &w.traffic
	t.mu.Lock()
	defer t.mu.Unlock()
	switch behind {
	case "":
		t.hiddenScore /= 2
	case t.behind:
	default:
		t.behind = behind
		t.hiddenScore++
	}
	if t.hiddenScore >= hiddenClients && !t.hiddenLogged {
		t.hiddenLogged = true
		t.sameLogged = true // the other warning would have the same cause
		w.log("a client address forwards for others, so these visitors share one key: "+w.howToTrust()+
			", but only if the address is your load balancer or CDN", "address", client.String())
	}
}

// oneClient warns if nearly all requests of trusted proxies have the same client.
func (w *warnings) oneClient(client netip.Addr, header string) {
	t := &w.traffic
	t.mu.Lock()
	defer t.mu.Unlock()
	if client == t.client {
		t.sameScore = min(t.sameScore+1, sameClient)
	} else {
		t.sameScore -= otherClient
	}
	if t.sameScore <= 0 {
		t.client = client
		t.sameScore = 1
	}
	if t.sameScore == sameClient && !t.sameLogged && !client.IsLoopback() {
		t.sameLogged = true
		w.log("nearly all requests of trusted proxies come from one address and share one key: if it is your "+
			"load balancer, "+w.howToTrust()+", and let every proxy pass the header on",
			"address", client.String(), "header", header)
	}
}
