package httpapi

import (
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/jatah-io/jatah/core"
)

// proxyHeaders lists the headers that reveal a proxy.
var proxyHeaders = []string{
	"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "Via",
	"True-Client-Ip", "Cf-Connecting-Ip",
}

// notOnLoopback rejects a call that another machine or a web page may have sent. A page cannot reach a Unix socket.
func notOnLoopback(r *http.Request) *problem {
	local, overTCP := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	var why string
	switch {
	case !overTCP:
		return nil
	case !local.IP.IsLoopback():
		why = "it arrived at " + local.String()
	case isForeignHost(r.Host):
		why = "it uses the host name " + quote(core.HostOf(r.Host))
	default:
		return nil
	}
	return &problem{slug: "forbidden", status: http.StatusForbidden,
		detail: "Without tokens, a node answers only at 127.0.0.1 or localhost. This call was rejected because " + why +
			". Give the node a tokens_file and send a token. To let everybody take and read, set " +
			"insecure_http: true, or Insecure in Go."}
}

// isForeignHost reports whether a Host header has a name that somebody else may control. A web page can call a loopback
// port by making its own name resolve to 127.0.0.1 (DNS rebinding), but the browser then sends that name.
func isForeignHost(host string) bool {
	name, _, _ := strings.Cut(strings.ToLower(core.HostOf(host)), "%") // without the zone of an IPv6 address
	isLocalhost := name == "localhost" || strings.HasSuffix(name, ".localhost")
	ip, _ := netip.ParseAddr(name)
	return name != "" && !isLocalhost && !ip.IsValid()
}

// notLocal rejects an admin call that may come from elsewhere.
func notLocal(r *http.Request) *problem {
	peer, _ := netip.ParseAddr(core.HostOf(r.RemoteAddr)) // the zero Addr is not a loopback address
	why := ""
	switch {
	case !peer.Unmap().IsLoopback():
		why = "it comes from another machine"
	case isForeignHost(r.Host):
		why = "it uses the host name " + quote(core.HostOf(r.Host)) + " and not an address or localhost"
	case !r.ProtoAtLeast(1, 1):
		why = "it uses HTTP/1.0, as the proxy_pass of nginx does"
	case fromAnotherUser(r):
		why = "the caller is neither root nor the node's user, so it may be a proxy (try sudo)"
	}
	for _, name := range proxyHeaders {
		if len(r.Header[name]) > 0 {
			why = "a proxy forwarded it (" + name + ")"
		}
	}
	if why == "" {
		return nil
	}
	return &problem{slug: "admin-is-local", status: http.StatusForbidden,
		detail: "Without tokens, a node accepts admin calls only from its own machine. This call was rejected because " +
			why +
			". Call http://127.0.0.1 on that machine, or give the node a tokens_file and send a token with the role " +
			"admin. To open admin calls to everybody, set insecure_admin."}
}
