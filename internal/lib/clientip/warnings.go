package clientip

import (
	"log/slog"
	"net/http"
	"net/netip"
	"sync/atomic"

	"github.com/jatah-io/jatah/internal/lib/logging"
)

// trialRequests is how many requests may come from a loopback address without a forwarding header before they cause a
// warning. A few are a developer's, who tries the service with curl. Many suggest a proxy that adds no header, as nginx
// does by default.
const trialRequests = 100

// setting names the trusted proxies for the readers of both a server's log and an application's log.
const setting = "trusted_proxies (JATAH_TRUSTED_PROXIES)"

// warnings logs each kind of warning once, because a wrong setup affects every request.
type warnings struct {
	to            *slog.Logger
	byNumber      bool // the proxies are given by their number, so the advice must not ask for an address
	untrustedOnce atomic.Bool
	tooFewOnce    atomic.Bool
	missingOnce   atomic.Bool
	trials        atomic.Int64 // see trialRequests
	traffic       traffic
}

func (w *warnings) log(text string, args ...any) {
	logging.Labeled(w.to).Warn(text, args...)
}

// howToTrust says how to trust one more proxy.
func (w *warnings) howToTrust() string {
	if w.byNumber {
		return "raise the number in " + setting + " (a single client can cause this warning too, and with too high a " +
			"number, every client can choose its address)"
	}
	return "list it in " + setting
}

// untrusted warns about an untrusted peer with an internal address, which is most likely a proxy or tunnel. If the user
// has set the proxies, the peer may be an internal client. Then only a forwarding header triggers the warning.
// isLocal means that the word unix would cover the peer.
func (w *warnings) untrusted(peer netip.Addr, isLocal bool, h http.Header, configured bool) {
	if w.untrustedOnce.Load() {
		return
	}
	if !mayBeProxy(peer) {
		return
	}
	header := forwardingHeader(h)
	if configured && header == "" {
		return
	}
	if peer.IsLoopback() && header == "" && w.trials.Add(1) <= trialRequests {
		return
	}
	if !w.untrustedOnce.CompareAndSwap(false, true) {
		return
	}
	switch {
	case isLocal:
		w.log("requests come over a unix socket or from within the process, and such peers are not trusted: "+
			"if a proxy is in front, all visitors share one key; add unix to "+setting, "header", header)
	case !peer.IsValid():
		w.log("requests come from a peer without an IP address: if a proxy is in front, all visitors share one key; "+
			"set "+setting+" to the number of your proxies, such as 1", "header", header)
	case configured:
		w.log("a loopback or private address forwards for others but is not trusted: if it is your proxy, "+
			"all visitors share one key; "+w.howToTrust(), "peer", peer.String(), "header", header)
	default:
		w.log("requests come from a loopback or private address and no proxy is trusted: "+
			"if a proxy or tunnel is in front, all visitors share one key; set "+setting+
			" to the addresses of your proxies, to their number, or to none", "peer", peer.String(), "header", header)
	}
}

// missing warns if a trusted proxy sends a forwarding header other than the configured one. A request without any such
// header may be a health check.
func (w *warnings) missing(peer netip.Addr, header string, h http.Header) {
	if w.missingOnce.Load() {
		return
	}
	other := forwardingHeader(h)
	if other == "" {
		return
	}
	if !w.missingOnce.CompareAndSwap(false, true) {
		return
	}
	w.log("a trusted proxy does not send the header that names its clients, so they share one key: "+
		"choose a header that the proxy overwrites, in client_header (JATAH_CLIENT_HEADER)",
		"peer", peer.String(), "header", header, "has", other)
}

// tooFewEntries warns of a list that is shorter than the number of proxies.
func (w *warnings) tooFewEntries(peer netip.Addr, header string, entries int) {
	if w.tooFewOnce.Load() || !w.tooFewOnce.CompareAndSwap(false, true) {
		return
	}
	w.log("a request has fewer entries in its header than there are proxies, and such requests share one key: "+
		"lower the number in "+setting+", or keep clients from bypassing a proxy, because they can forge their address",
		"peer", peer.String(), "header", header, "entries", entries)
}
