package client_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// door accepts its tokens and records every token that it sees.
type door struct {
	mu    sync.Mutex
	good  map[string]bool
	heard []string
}

func (d *door) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	sent := r.Header.Get("Authorization")
	d.heard = append(d.heard, sent)
	if !d.good[strings.TrimPrefix(sent, "Bearer ")] {
		problem(401, "unauthenticated")(w, r)
		return
	}
	yes(w, r)
}

func (d *door) change(good ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.good, d.heard = map[string]bool{}, nil
	for _, g := range good {
		d.good[g] = true
	}
}

func tokenFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "token")
	replace(t, path, content)
	return path
}

func replace(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestATokenFromAFileIsReplacedWithoutAFailure(t *testing.T) {
	path := tokenFile(t, "first\n")
	synctest.Test(t, func(t *testing.T) {
		l, d := newNetwork(t), &door{}
		l.serve("n1", d)
		c := l.client(client.Config{TokenFile: path, Retry: once}, "n1")
		take := func() error { return take1(t.Context(), c).Err }
		d.change("first")
		if err := take(); err != nil {
			t.Fatal(err)
		}
		// The client notices the new token when the node rejects the old one.
		replace(t, path, "second")
		d.change("second")
		if err := take(); err != nil || len(d.heard) != 2 {
			t.Errorf("after a refusal: %v, heard %q", err, d.heard)
		}
		// Without a refusal it takes a minute.
		replace(t, path, "third")
		d.change("second", "third")
		for _, step := range []struct {
			after time.Duration
			want  string
		}{{0, "Bearer second"}, {59 * time.Second, "Bearer second"}, {2 * time.Second, "Bearer third"}} {
			time.Sleep(step.after)
			if err := take(); err != nil || d.heard[len(d.heard)-1] != step.want {
				t.Errorf("%v later: %v, heard %q", step.after, err, d.heard)
			}
		}
		// A missing or invalid file changes nothing, and the client does not retry for ever.
		replace(t, path, "two words")
		time.Sleep(2 * time.Minute)
		if err := take(); err != nil {
			t.Error(err)
		}
		d.change()
		os.Remove(path)
		err := take()
		wantError(t, "without the file", err, client.ErrUnauthenticated)
		wantHidden(t, err, "third")
		expect.Equal(t, "tokens sent", d.heard, []string{"Bearer third"})
	})
}

func TestATokenGoesNowhereElse(t *testing.T) {
	d := &door{}
	d.change("secret")
	other := httptest.NewServer(d)
	defer other.Close()
	var to string
	first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/here/v1/batch" {
			d.ServeHTTP(w, r)
			return
		}
		http.Redirect(w, r, to, http.StatusTemporaryRedirect)
	}))
	defer first.Close()
	for target, want := range map[string]int{
		other.URL + "/x": 0, "//" + other.Listener.Addr().String() + "/x": 0,
		"/here/v1/batch": 1, first.URL + "/here/v1/batch": 1,
	} {
		d.change("secret")
		to = target
		c := newClient(t, client.Config{Addrs: []string{first.URL}, Token: "secret", Retry: once})
		err := take1(t.Context(), c).Err
		if len(d.heard) != want || (err == nil) != (want == 1) {
			t.Errorf("to %s: %v, heard %q", target, err, d.heard)
		}
	}
}

func TestSettingsOfTokensAndCertificatesThatAreRefused(t *testing.T) {
	path := tokenFile(t, "a b")
	for want, cfg := range map[string]client.Config{
		"Token ... TokenFile":        {Token: "x", TokenFile: "y"},
		"Token: ":                    {Token: "x\ny"},
		"TokenFile: open /nowhere":   {TokenFile: "/nowhere"},
		"TokenFile: ... " + path:     {TokenFile: path},
		"larger than a token":        {TokenFile: tokenFile(t, strings.Repeat("x", 5000))},
		"CAFile: open /nowhere":      {CAFile: "/nowhere"},
		"CAFile: ... PEM":            {CAFile: path},
		"CertFile and KeyFile: open": {CertFile: "/nowhere"},
		"HTTP ... TLSClientConfig":   {CAFile: path, HTTP: http.DefaultClient},
	} {
		cfg.Addrs = []string{"n1"}
		_, err := client.New(cfg)
		wantError(t, "New", err, client.ErrConfig, want)
		wantHidden(t, err, "a b")
	}
}

func TestAClientTrustsTheAuthorityItIsGiven(t *testing.T) {
	d := &door{}
	d.change("secret")
	srv := httptest.NewUnstartedServer(d)
	srv.Config.ErrorLog = log.New(io.Discard, "", 0)
	srv.StartTLS()
	defer srv.Close()
	const patience = time.Minute // on a busy machine, loading the system's certificates can outlast the default
	ca := tokenFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw})))
	c := newClient(t, client.Config{Addrs: []string{srv.URL}, Token: "secret", CAFile: ca, Retry: once,
		Timeout: patience})
	wantError(t, "with the authority", take1(t.Context(), c).Err, nil)
	c = newClient(t, client.Config{Addrs: []string{srv.URL}, Token: "secret", Retry: once, Timeout: patience})
	var unknown *tls.CertificateVerificationError
	if err := take1(t.Context(), c).Err; !errors.As(err, &unknown) || len(d.heard) != 1 {
		t.Errorf("without it: %v, heard %q", err, d.heard)
	}
}

// roundTrip is a transport that fails as it says.
type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// alertError returns the error that crypto/tls gives when the server sends an alert.
func alertError(t *testing.T, alert tls.AlertError) error {
	near, far := net.Pipe()
	defer near.Close()
	defer far.Close()
	go io.Copy(io.Discard, far)
	go far.Write([]byte{21, 3, 3, 0, 2, 2, byte(alert)}) // a record with a fatal alert
	return tls.Client(near, &tls.Config{ServerName: "n1"}).HandshakeContext(t.Context())
}

// In TLS 1.3, a client learns of a rejected certificate after it has written its request. The server has not read that
// request.
func TestWhoIsNotLetInHasDoneNothing(t *testing.T) {
	for alert, uncertain := range map[tls.AlertError]bool{
		116: false, // certificate required
		42:  false, // bad certificate
		48:  false, // unknown certificate authority
		20:  true,  // bad record MAC
	} {
		fails := roundTrip(func(r *http.Request) (*http.Response, error) {
			httptrace.ContextClientTrace(r.Context()).GotConn(httptrace.GotConnInfo{})
			return nil, alertError(t, alert)
		})
		c := clientOver(t, fails)
		if err := take1(t.Context(), c).Err; err == nil || errors.Is(err, client.ErrUncertain) != uncertain {
			t.Errorf("%v: got %v, want an error with uncertain %v", alert, err, uncertain)
		}
	}
}

// A wrong setting does not heal, so a guessed limit would replace a strict one for good.
func TestNoLimitIsGuessedAfterAFailedHandshake(t *testing.T) {
	for _, cause := range []error{
		&tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}, alertError(t, 116), http.ErrSchemeMismatch,
	} {
		synctest.Test(t, func(t *testing.T) {
			c := clientOver(t, roundTrip(func(*http.Request) (*http.Response, error) { return nil, cause }))
			h := withFallback(c, client.FallbackLocal)
			for range 3 {
				if got := visit(h, "GET /", "User", "a").Code; got != 503 {
					t.Errorf("%v: got %d, want 503", cause, got)
				}
				time.Sleep(2 * time.Second)
			}
		})
	}
}
