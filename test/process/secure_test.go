package process

import (
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/facts"
	"github.com/jatah-io/jatah/internal/testkit/testca"
)

// A mismatched certificate or a bad tokens file stops the whole reload. The next good files apply, and an open
// connection keeps working.
func TestCertificatesAndTokensOfARunningNode(t *testing.T) {
	besideOthers(t)
	a := testca.New(t, t.TempDir(), "ca.pem")
	a.Sign("n1", time.Now().Add(time.Hour))
	const first, second = "first-0123456789abcdef0123456789", "second-0123456789abcdef0123456789"
	file := func(name, content string) string {
		path := filepath.Join(a.Dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	tokens := func(token string) { file("tokens", "tokens: [{name: ops, role: admin, token: "+token+"}]\n") }
	tokens(first)
	s := launch(t, "--http", "127.0.0.1:0", "--config", file("jatah.yaml",
		"tokens_file: tokens\ntls: {cert_file: n1.pem, key_file: n1-key.pem}\nlimits: [{name: api, rate: 10/s}]\n"))
	s.http, _ = s.waitLog("answering HTTP")["http"].(string)
	s.waitLog("ready")

	kept := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.Pool()}, ForceAttemptHTTP2: true}
	defer kept.CloseIdleConnections()
	// request sends a token. It returns the answer, and the number of the certificate that the node showed.
	request := func(tr *http.Transport, token string) (status int, serial int64) {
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
		return resp.StatusCode, resp.TLS.PeerCertificates[0].SerialNumber.Int64()
	}
	anew := func(token string) (int, int64) {
		tr := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.Pool()}, DisableKeepAlives: true}
		return request(tr, token)
	}
	if status, serial := request(kept, first); status != 200 || serial != 2 {
		t.Fatalf("%d, certificate %d", status, serial)
	}
	if status, _ := request(kept, second); status != 401 {
		t.Errorf("a token that is none: %d", status)
	}

	old, err := os.ReadFile(filepath.Join(a.Dir, "n1-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	tokens(second)
	a.Sign("n1", time.Now().Add(2*time.Hour))
	good, err := os.ReadFile(filepath.Join(a.Dir, "n1-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	file("n1-key.pem", string(old))
	s.signal(syscall.SIGHUP)
	text, _ := s.waitLog("configuration rejected, nothing was changed")["error"].(string)
	if !facts.In(text, "cert_file ... n1.pem ... n1-key.pem") {
		t.Errorf("the log says %q", text)
	}
	if status, serial := anew(first); status != 200 || serial != 2 {
		t.Errorf("after a broken pair: %d, certificate %d", status, serial)
	}
	file("n1-key.pem", string(good))
	s.signal(syscall.SIGHUP)
	s.waitLog("the certificate of the HTTP API was replaced")
	s.waitLog("configuration reloaded")
	if status, serial := anew(second); status != 200 || serial != 3 {
		t.Errorf("a new connection: %d, certificate %d", status, serial)
	}
	if status, serial := request(kept, second); status != 200 || serial != 2 {
		t.Errorf("the connection that was open: %d, certificate %d", status, serial)
	}
	if status, _ := request(kept, first); status != 401 {
		t.Errorf("the old token: %d", status)
	}
	if text := s.text(); strings.Contains(text, "0123456789abcdef") {
		t.Error("the log shows a token")
	}
	terminate(t, s)
}
