package process

import (
	"crypto/tls"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testca"
)

// A mismatched certificate is rejected, but keeps no old token valid. The next good files apply, and an open connection
// keeps working.
func TestCertificatesAndTokensOfARunningNode(t *testing.T) {
	scale.SkipIfSmall(t)
	besideOthers(t)
	a := testca.New(t, t.TempDir(), "ca.pem")
	a.Sign("n1", time.Now().Add(time.Hour))
	const first, second = "first-0123456789abcdef0123456789", "second-0123456789abcdef0123456789"
	file := func(name, content string) string { return writeFile(t, a.Dir, name, content) }
	tokens := func(token string) { file("tokens", "tokens: [{name: ops, role: admin, token: "+token+"}]\n") }
	tokens(first)
	s := launch(t, "--http", "127.0.0.1:0", "--config", file("jatah.yaml",
		"tokens_file: tokens\ntls: {cert_file: n1.pem, key_file: n1-key.pem}\nlimits: [{name: api, rate: 10/s}]\n"))
	s.http, _ = s.waitLog("answering HTTP")["http"].(string)
	s.waitLog("ready")

	kept := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.Pool()}, ForceAttemptHTTP2: true}
	defer kept.CloseIdleConnections()
	type answer struct {
		status int
		serial int64 // of the certificate that the node showed
	}
	request := func(tr *http.Transport, token string) answer {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), "GET", "https://"+s.http+"/v1/limits", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+token)
		resp, err := tr.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return answer{resp.StatusCode, resp.TLS.PeerCertificates[0].SerialNumber.Int64()}
	}
	fresh := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.Pool()}, DisableKeepAlives: true}
	expect.Equal(t, "the first token", request(kept, first), answer{200, 2})
	expect.Equal(t, "an unknown token", request(kept, second), answer{401, 2})

	old := textOf(t, a.Dir+"/n1-key.pem")
	tokens(second)
	a.Sign("n1", time.Now().Add(2*time.Hour))
	good := textOf(t, a.Dir+"/n1-key.pem")
	file("n1-key.pem", old)
	s.signal(syscall.SIGHUP)
	text, _ := s.waitLog("configuration rejected")["error"].(string)
	if !expect.InOrder(text, "cert_file ... n1.pem ... n1-key.pem") {
		t.Errorf("the log says %q", text)
	}
	s.waitLog("credentials reloaded")
	expect.Equal(t, "the new token after a broken pair", request(fresh, second), answer{200, 2})
	expect.Equal(t, "the old token after a broken pair", request(fresh, first), answer{401, 2})

	file("n1-key.pem", good)
	s.signal(syscall.SIGHUP)
	s.waitLog("the certificate of the HTTP API was replaced")
	s.waitLog("configuration reloaded")
	expect.Equal(t, "a new connection", request(fresh, second), answer{200, 3})
	expect.Equal(t, "the open connection", request(kept, second), answer{200, 2})
	expect.Equal(t, "the old token", request(kept, first), answer{401, 2})
	if text := s.Log(); strings.Contains(text, "0123456789abcdef") {
		t.Error("the log shows a token")
	}
	terminate(t, s)
}
