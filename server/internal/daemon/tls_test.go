package daemon

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testca"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/server/internal/config"
)

// mustLoad reads a configuration in the folder of the authority.
func mustLoad(t *testing.T, a *testca.Authority, yaml string) config.Config {
	t.Helper()
	file := filepath.Join(a.Dir, "jatah.yaml")
	if err := os.WriteFile(file, []byte(yaml), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Read(file, nil, nil).Config()
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestANewCertificateIsShownToNewConnectionsOnly(t *testing.T) {
	a := testca.New(t, t.TempDir(), "ca.pem")
	const yaml = "tls: {cert_file: n1.pem, key_file: n1-key.pem}\n"
	first := a.Sign("n1", time.Now().Add(time.Hour))
	c := newCertificates(mustLoad(t, a, yaml).TLS, slog.New(slog.DiscardHandler))
	srv := httpapi.NewServer(http.HandlerFunc(func(w http.ResponseWriter,
		r *http.Request) {
		io.WriteString(w, r.Proto)
	}), slog.New(slog.DiscardHandler))
	srv.TLSConfig = c.config()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go srv.ServeTLS(ln, "", "")
	defer srv.Close()
	// ask is the serial number of the certificate that the server shows.
	ask := func(tr *http.Transport) int64 {
		t.Helper()
		resp, err := (&http.Client{Transport: tr}).Get("https://" + ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		expect.Equal(t, "protocol", string(body), "HTTP/2.0")
		return resp.TLS.PeerCertificates[0].SerialNumber.Int64()
	}
	pool := func() *http.Transport {
		return &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.Pool()}, ForceAttemptHTTP2: true}
	}
	old := pool()
	defer old.CloseIdleConnections()
	expect.Equal(t, "serial number", ask(old), first)
	second := a.Sign("n1", time.Now().Add(2*time.Hour))
	c.reload(mustLoad(t, a, yaml).TLS)
	fresh := pool()
	defer fresh.CloseIdleConnections()
	expect.Equal(t, "serial number on a new connection", ask(fresh), second)
	expect.Equal(t, "serial number on the old connection", ask(old), first)
	for _, v := range []uint16{tls.VersionTLS10, tls.VersionTLS11} {
		conn, err := tls.Dial("tcp", ln.Addr().String(), &tls.Config{RootCAs: a.Pool(), MinVersion: v, MaxVersion: v})
		if err == nil {
			conn.Close()
			t.Errorf("%s is spoken", tls.VersionName(v))
		}
	}
}

func TestCertificatesOfClients(t *testing.T) {
	dir := t.TempDir()
	a, other := testca.New(t, dir, "ca.pem"), testca.New(t, dir, "other.pem")
	a.Sign("n1", time.Now().Add(time.Hour))
	a.Sign("good", time.Now().Add(time.Hour))
	a.Sign("old", time.Unix(1000, 0))
	other.Sign("bad", time.Now().Add(time.Hour))
	for auth, want := range map[string]map[string]bool{
		"":                       {"": false, "good": true, "bad": false, "old": false},
		", client_auth: require": {"": false, "good": true, "bad": false, "old": false},
		", client_auth: request": {"": true, "good": true, "bad": false, "old": false},
	} {
		c := newCertificates(
			mustLoad(t, a, "tls: {cert_file: n1.pem, key_file: n1-key.pem, client_ca_file: ca.pem"+auth+
				"}\n").TLS,
			slog.New(slog.DiscardHandler),
		)
		srv := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		srv.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
		srv.TLS = c.config()
		srv.StartTLS()
		for client, may := range want {
			t.Run(auth+client, func(t *testing.T) {
				cfg := &tls.Config{RootCAs: a.Pool(), ClientSessionCache: tls.NewLRUClientSessionCache(1)}
				if client != "" {
					pair, err := tls.LoadX509KeyPair(filepath.Join(dir, client+".pem"),
						filepath.Join(dir, client+"-key.pem"))
					if err != nil {
						t.Fatal(err)
					}
					// Send the certificate even if the server does not list its authority.
					cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate,
						error) {
						return &pair, nil
					}
				}
				for range 2 {
					tr := &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}
					resp, err := (&http.Client{Transport: tr}).Get(srv.URL)
					if (err == nil) != may {
						t.Errorf("got the error %v, want success = %t", err, may)
					}
					if err == nil {
						if resp.Body.Close(); resp.TLS.DidResume {
							t.Error("a session was resumed, for which no certificate is shown")
						}
					}
				}
			})
		}
		srv.Close()
	}
}

func TestCertificatesThatExpireAreToldEachDay(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var log testlog.Log
		a := testca.New(t, dir, "ca.pem")
		begin := time.Now()
		until := begin.Add(15*24*time.Hour + time.Hour)
		a.Sign("n1", until)
		c := newCertificates(
			mustLoad(t, a, "tls: {cert_file: n1.pem, key_file: n1-key.pem, client_ca_file: ca.pem}\n").TLS,
			log.Logger(),
		)
		done := make(chan struct{})
		ctx, cancel := context.WithCancel(t.Context())
		defer func() { cancel(); <-done }()
		go func() { c.run(ctx); close(done) }()
		time.Sleep(24 * time.Hour)
		synctest.Wait()
		if got := log.String(); got != "" {
			t.Errorf("15 days before: %s", got)
		}
		time.Sleep(24*time.Hour + time.Second)
		synctest.Wait()
		if got := log.String(); strings.Count(got, "\n") != 1 ||
			log.Count(slog.LevelWarn, "certificate=server", "left=313h0m0s") != 1 {
			t.Errorf("13 days before: %s", got)
		}
		time.Sleep(14 * 24 * time.Hour)
		synctest.Wait()
		if log.Count(slog.LevelWarn, "left") != 14 || log.Count(slog.LevelError, "expired") != 1 {
			t.Errorf("afterwards: %s", &log)
		}
		reg := prometheus.NewRegistry()
		reg.MustRegister(c.expiry)
		families, err := reg.Gather()
		if err != nil || len(families) != 1 {
			t.Fatalf("Gather = %v, %v, want one family", families, err)
		}
		expect.Equal(t, "series", len(families[0].Metric), 2)
		expect.Equal(t, "expiry", families[0].Metric[1].GetGauge().GetValue(), float64(until.Unix()))
	})
}

func TestTheDoctorKnowsOfExpiringCertificates(t *testing.T) {
	end := time.Now()
	var c certificates
	c.now.Store(&config.TLS{Certificate: tls.Certificate{Leaf: &x509.Certificate{NotAfter: end}}})
	for left, want := range map[time.Duration][]bool{2 * soon: nil, soon / 2: {true}, 0: {false}} {
		var notes []bool
		for _, f := range c.findings("n", end.Add(-left)) {
			notes = append(notes, f.Note)
		}
		expect.Equal(t, "Note of each finding with "+left.String()+" left", notes, want)
	}
}
