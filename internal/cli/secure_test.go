package cli

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/config"
	"github.com/jatah-io/jatah/internal/testkit/testca"
)

// secured is a node's API behind TLS with tokens, in this process.
func secured(t *testing.T, a *testca.Authority, yaml string) (url string, api *httpapi.Handler) {
	t.Helper()
	cfg, err := config.Read(writeText(t, filepath.Join(a.Dir, "jatah.yaml"), yaml, 0o600), nil, nil).Config()
	if err != nil {
		t.Fatal(err)
	}
	quiet := slog.New(slog.DiscardHandler)
	node, err := jatah.Start(t.Context(), jatah.Config{Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	if _, err := node.Limit(jatah.Limit{Name: "api", Rate: jatah.PerMinute(10)}); err != nil {
		t.Fatal(err)
	}
	api = httpapi.New(node, httpapi.Config{Logger: quiet, Access: cfg.Access()})
	srv := httptest.NewUnstartedServer(api)
	srv.Config.ErrorLog = slog.NewLogLogger(quiet.Handler(), slog.LevelError)
	srv.TLS = &tls.Config{
		Certificates: []tls.Certificate{cfg.TLS.Certificate}, ClientAuth: cfg.TLS.ClientAuth, ClientCAs: cfg.TLS.ClientCAs,
	}
	srv.StartTLS()
	t.Cleanup(srv.Close)
	return srv.URL, api
}

func TestCommandsSendTokensAndSayWhatHelps(t *testing.T) {
	a := testca.New(t, t.TempDir(), "ca.pem")
	a.Sign("n1", time.Now().Add(time.Hour))
	a.Sign("me", time.Now().Add(time.Hour))
	const web, ops = "web-0123456789abcdef0123456789", "ops-0123456789abcdef0123456789"
	file := func(name, content string) string {
		path := filepath.Join(a.Dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	file("tokens", "tokens: [{name: web, role: take, token: "+web+"}, {name: ops, role: admin, token: "+ops+"}]")
	webFile, opsFile := file("web", web+"\n"), file("ops", ops)
	url, _ := secured(t, a, "tls: {cert_file: n1.pem, key_file: n1-key.pem}\ntokens_file: tokens\n")
	strict, _ := secured(t, a,
		"tls: {cert_file: n1.pem, key_file: n1-key.pem, client_ca_file: ca.pem}\ntokens_file: tokens\n")
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	ca, cert, key := filepath.Join(a.Dir, "ca.pem"), filepath.Join(a.Dir, "me.pem"), filepath.Join(a.Dir, "me-key.pem")
	env := func(more ...string) []string { return append([]string{"JATAH_ADDR=" + url, "JATAH_CA=" + ca}, more...) }
	for _, c := range []struct {
		environ []string
		args    string
		code    int
		want    string
	}{
		{env("JATAH_TOKEN=" + web), "take api u", 0, "allowed: api u"},
		{env("JATAH_TOKEN_FILE=" + webFile), "take api u", 0, "allowed: api u"},
		{env(), "take --token-file " + webFile + " api u", 0, "allowed: api u"},
		{env("JATAH_TOKEN=" + ops), "take --token-file " + webFile + " api u", 0, "allowed: api u"},
		{nil, "cluster --addr " + url + " --ca " + ca + " --token-file " + opsFile, 0, "as "},
		{env(),
			"limits --addr " + strict + " --token-file " + opsFile + " --cert " + cert + " --key " + key, 0, "api "},
		{env("JATAH_TOKEN="+ops, "JATAH_CERT="+cert, "JATAH_KEY="+key), "top --addr " + strict, 0,
			"counted by 1 of 1 nodes"},

		{env(), "take api u", 1, "401 Unauthorized: This node requires a token. Send the header Authorization: " +
			"Bearer TOKEN, with a token from its tokens_file; give a token with --token-file or JATAH_TOKEN_FILE"},
		{env("JATAH_TOKEN=x-" + web), "take api u", 1, "This node knows no such token"},
		{env("JATAH_TOKEN=" + web), "limits", 1, "needs a token with the role read; that of \"web\" has take"},
		{env("JATAH_TOKEN=" + web), "limits --delete api", 1, "needs a token with the role admin"},
		{env("JATAH_TOKEN="+web, "JATAH_TOKEN_FILE="+webFile), "top", 1,
			"JATAH_TOKEN and JATAH_TOKEN_FILE are both set"},
		{env("JATAH_TOKEN=a b"), "top", 1, "JATAH_TOKEN is not a token"},
		{env(), "top --token-file " + ca, 1, "--token-file: the content of " + ca + " is not a token"},
		{env(), "top --token-file /nowhere", 1, "--token-file: open /nowhere"},
		{env(), "top --ca " + webFile, 1, "--ca: " + webFile + " has no certificate"},
		{env(), "top --cert " + cert + " --key " + ca, 1, "--cert and --key: "},
		{env(), "top --cert " + cert, 1, "--cert and --key: "},
		{nil, "top --addr ftp://x", 1, `--addr: "ftp://x" is not the address`},
		{nil, "top --addr " + url, 1, "with --ca"},
		{nil, "top --addr " + strings.Replace(url, "https", "http", 1), 1,
			"requires TLS: write https:// in --addr"},
		{nil, "top --addr " + strings.Replace(plain.URL, "http", "https", 1), 1,
			"does not use TLS: write http:// in --addr"},
		{env("JATAH_TOKEN=" + ops), "top --addr " + strict, 1, "with --cert and --key"},
	} {
		code, out, err := runCommand(c.environ, strings.Fields(c.args)...)
		if code != c.code || !strings.Contains(out+err, c.want) {
			t.Errorf("%q %s: code %d, %s%s; want %d, %q", c.environ, c.args, code, out, err, c.code, c.want)
		}
		if strings.Contains(out+err, "0123456789abcdef") {
			t.Errorf("%s shows the token: %s%s", c.args, out, err)
		}
	}
}
