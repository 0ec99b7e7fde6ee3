package httpapi

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

func TestWithoutTokensCallsStayOnLoopback(t *testing.T) {
	loopback, public := &net.TCPAddr{IP: net.IPv6loopback}, &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)}
	verified := &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{nil}}
	const foreign = "rebound.example:8080"
	a := forwardAuthAPI(t, Config{}, byAddress)
	for name, c := range map[string]struct {
		access   Access
		local    net.Addr
		host     string
		tls      *tls.ConnectionState
		rejected string
	}{
		"an address":          {local: loopback, host: "[::1]:8080"},
		"localhost":           {local: loopback, host: "LocalHost:8080"},
		"no Host":             {local: loopback},
		"a Unix socket":       {local: &net.UnixAddr{}, host: "jatah"},
		"a foreign name":      {local: loopback, host: foreign, rejected: `"rebound.example" ... insecure_http`},
		"another interface":   {local: public, host: "localhost", rejected: "10.0.0.1 ... insecure_http"},
		"TLS alone":           {local: public, tls: &tls.ConnectionState{}, rejected: "tokens_file"},
		"a certificate":       {local: public, host: foreign, tls: verified},
		"a token":             {access: Access{Tokens: tokensFor(t)}, local: loopback, host: foreign},
		"Insecure":            {access: Access{Insecure: true}, local: public, host: foreign},
		"Insecure, by a name": {access: Access{Insecure: true}, local: loopback, host: foreign},
		"InsecureAdmin":       {access: Access{InsecureAdmin: true}, local: public, host: foreign},
	} {
		t.Run(name, func(t *testing.T) {
			a.h.SetAccess(c.access)
			send := func(method, target, body string) *httptest.ResponseRecorder {
				ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, c.local)
				r := httptest.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
				r.Host, r.TLS = c.host, c.tls
				r.Header = http.Header{tokenHeader: {adminToken}, "X-Forwarded-Method": {"GET"},
					"X-Forwarded-Uri": {"/"}, "X-Forwarded-For": {"192.0.2.7"}}
				w := httptest.NewRecorder()
				a.h.ServeHTTP(w, r)
				return w
			}
			for _, w := range []*httptest.ResponseRecorder{
				send("GET", "/v1/limits", ""), send("POST", "/v1/take", `{"limit":"100/s","key":"u"}`),
			} {
				if c.rejected == "" {
					testhttp.Want(t, "a call", w, 200)
				} else {
					wantProblem(t, w, 403, "forbidden", "", c.rejected)
				}
			}
			// Envoy's health checks send the name of its cluster, and its calls the Host of its client.
			testhttp.Want(t, "a probe", send("GET", "/healthz", ""), 200)
			if w := send("GET", forwardAuthPath, ""); w.Code != 200 && w.Code != 429 {
				t.Errorf("forward auth: got %d %s, want a decision", w.Code, w.Body)
			}
		})
	}
}
