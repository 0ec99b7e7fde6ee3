package config

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/frontend/auth"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testca"
)

// pair returns a new certificate and its key, as PEM.
func pair(t *testing.T, until time.Time) (cert, key string) {
	ca := testca.New(t, t.TempDir(), "ca.pem")
	ca.Sign("n1", until)
	return string(mustRead(t, ca.Dir+"/n1.pem")), string(mustRead(t, ca.Dir+"/n1-key.pem"))
}

const (
	webToken   = "web-0123456789abcdef0123456789"
	opsDigest  = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"
	goodTokens = "tokens:\n  - {name: web, role: take, token: \"" + webToken +
		"\", limits: [api, \"login*\"]}\n  - name: ops\n    role: [take, admin]\n    sha256: " + opsDigest + "\n"
)

func TestCertificatesAndTokensAreReadFromFilesBesideTheConfiguration(t *testing.T) {
	until := time.Date(2031, 5, 1, 0, 0, 0, 0, time.UTC)
	cert, key := pair(t, until)
	other, _ := pair(t, until.Add(-time.Hour))
	dir := tree(t, t.TempDir(), "c.pem", cert, "k.pem", key, "ca.pem", cert+other, "tokens", goodTokens,
		"jatah.yaml", "tls: {cert_file: c.pem, key_file: k.pem, client_ca_file: ca.pem}\n"+
			"tokens_file: tokens\nmax_connections: 7\n")
	cfg := mustLoad(t, filepath.Join(dir, "jatah.yaml"), nil)
	expect.Equal(t, "client_auth", cfg.TLS.ClientAuth, tls.RequireAndVerifyClientCert)
	expect.Equal(t, "expiry of the certificate", cfg.TLS.Certificate.Leaf.NotAfter, until)
	expect.Equal(t, "has client CAs", cfg.TLS.ClientCAs != nil, true)
	expect.Equal(t, "expiry of the client CAs", cfg.TLS.ClientCAsUntil, until.Add(-time.Hour))
	expect.Equal(t, "tokens", cfg.Tokens.Len(), 2)
	expect.Equal(t, "tokens of Access", (*auth.Tokens)(cfg.Access().Tokens), cfg.Tokens)
	expect.Equal(t, "max_connections", cfg.MaxConnections, 7)
	expect.Equal(t, "warnings", cfg.Warnings, nil)
}

func TestFilesThatEverybodyCanReadAreWarnedOf(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs the file modes of Unix")
	}
	cert, key := pair(t, time.Now().Add(time.Hour))
	dir := tree(t, t.TempDir(),
		"c.pem", cert, "k.pem", key, "tokens", goodTokens,
		"digests", "tokens: [{name: ops, role: admin, sha256: "+opsDigest+"}]",
	)
	for _, name := range []string{"c.pem", "k.pem", "tokens", "digests"} {
		if err := os.Chmod(filepath.Join(dir, name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	at := func(name string) string { return filepath.Join(dir, name) }
	environ := []string{
		"JATAH_TLS_CERT_FILE=" + at("c.pem"), "JATAH_TLS_KEY_FILE=" + at("k.pem"), "JATAH_TOKENS_FILE=" + at("tokens"),
	}
	if got := mustLoad(t, "", environ).Warnings; len(got) != 2 ||
		!expect.InOrder(fmt.Sprint(got), "k.pem ... "+at("tokens")) {
		t.Errorf("got the warnings %q, want one for the key and one for the tokens", got)
	}
	environ[2] = "JATAH_TOKENS_FILE=" + at("digests")
	expect.Equal(t, "warnings with digests", len(mustLoad(t, "", environ).Warnings), 1)
}

// No error message shows a token, or text that may be a token.
func TestErrorsInTokensAreToldWithoutTheToken(t *testing.T) {
	secrets := strings.NewReplacer("TOKEN", webToken, "DIGEST", opsDigest)
	for _, c := range []struct{ content, want string }{
		{"", "the list is empty"},
		{"TOKEN", "1:1: ... `tokens:`"},
		{"- TOKEN", "1:1: ... a list"},
		{"tokens: TOKEN", "1:9: tokens: needs a list"},
		{"tokens: [{name: a, role: take, token: *TOKEN }]", ":1:39: "},
		{"tokens: []", "the list is empty"},
		{"tokens: [TOKEN]", "tokens[0]: needs fields"},
		{"tokens:\n- {TOKEN: x}", "2:4: tokens[0]: ... name, role, token"},
		{"TOKEN: x", "has an unknown field"},
		{"tokens: [{name: a, role: take}]", "needs either `token: `"},
		{"tokens: [{role: take, token: TOKEN}]", "has no name"},
		{"tokens: [{name: a, token: TOKEN}]", "has no role"},
		{"tokens: [{name: a, role: TOKEN, token: x}]", "tokens[0].role: ... take, read or admin"},
		{"tokens: [{name: a, role: take, token: TOKEN, sha256: DIGEST}]", "needs either"},
		{"tokens: [{name: a, role: take, token: web-0123456789abcdef}]", "tokens[0].token: ... 20 ... 24"},
		{"tokens: [{name: a, role: take, sha256: TOKEN}]", "64 hexadecimal digits"},
		{"tokens: [{name: a b, role: take, token: TOKEN}]", "is not a valid name"},
		{"tokens: [{name: a, role: [], token: TOKEN}]", "tokens[0].role: "},
		{"tokens: [{name: a, role: read, limits: [x], token: TOKEN}]", "only role"},
		{"tokens: [{name: a, role: take, limits: x, token: TOKEN}]", "needs a list"},
		{"tokens: [{name: a, role: take, token: TOKEN}, {name: a, role: read, sha256: DIGEST}]", `named "a"`},
		{"tokens: [{name: a, role: take, token: TOKEN}, {name: b, role: read, token: TOKEN}]", `"a" and "b"`},
		{`tokens: [{name: a, role: take, token: "TOKEN}]`, "not YAML"},
		{"tokens:\n- {name: a, role: take, token: TOKEN, token: TOKEN}", "given twice"},
	} {
		content := secrets.Replace(c.content)
		file := write(t, filepath.Join(t.TempDir(), "tokens"), content)
		_, err := Read("", []string{"JATAH_TOKENS_FILE=" + file}, nil).Config()
		expectError(t, content, err, c.want)
		if !errors.As(err, new(Problems)) || !strings.Contains(err.Error(), file) {
			t.Errorf("%q: got %v, want Problems that name the file", content, err)
		} else if strings.Contains(err.Error(), "0123456789abcdef") || strings.Contains(err.Error(), "1234567890123") {
			t.Errorf("%q: the token is shown: %v", content, err)
		}
	}
}

func TestErrorsInTLSAreRejected(t *testing.T) {
	cert, key := pair(t, time.Now().Add(time.Hour))
	_, otherKey := pair(t, time.Now().Add(time.Hour))
	dir := tree(t, t.TempDir(), "c", cert, "k", key, "other", otherKey, "none", "hello", "mixed", cert+key)
	for content, want := range map[string]string{
		"tls: {cert_file: c}": "1:18: tls.key_file: is missing",
		"tls: {key_file: k}":  "tls.cert_file: is missing",
		"tls: {cert_file: c, key_file: other}": "1:18: tls.cert_file: " + filepath.Join(dir, "c") + " ... " +
			filepath.Join(dir, "other") + " ... matching",
		"tls: {cert_file: none, key_file: k}": "matching",
		"tls: {cert_file: c, key_file: gone}": "tls.key_file: open " + filepath.Join(dir, "gone"),
		"tls: {cert_file: c, key_file: k, client_auth: require}": "tls.client_auth: " +
			"needs tls.client_ca_file",
		"tls: {cert_file: c, key_file: k, client_ca_file: none}":              "has no certificate in PEM",
		"tls: {cert_file: c, key_file: k, client_ca_file: mixed}":             `has a "PRIVATE KEY" in it`,
		"tls: {cert_file: c, key_file: k, client_ca_file: c, client_auth: x}": "tls.client_auth: ",
		"tls: {cert: c}":           `"cert" ... not a field`,
		"max_connections: -1":      "max_connections",
		"max_connections: 9999999": "at most 1000000",
		"tokens_file: gone":        "1:14: tokens_file: open",
	} {
		file := write(t, filepath.Join(dir, "jatah.yaml"), content+"\n")
		if _, err := Read(file, nil, nil).Config(); !errors.As(err, new(Problems)) ||
			!expect.InOrder(err.Error(), want) {
			t.Errorf("%s: %v, want %q", content, err, want)
		} else if strings.Contains(err.Error(), "MHcC") || strings.Contains(err.Error(), "MIG") {
			t.Errorf("%s: a key is shown: %v", content, err)
		}
	}
	file := write(t, filepath.Join(dir, "jatah.yaml"), "tls: {cert_file: \"\", key_file: \"\"}\n")
	expect.Equal(t, "TLS with empty names", mustLoad(t, file, nil).TLS, nil)
}

func TestChangedCertificatesAndTokensChangeTheFingerprint(t *testing.T) {
	cert, key := pair(t, time.Now().Add(time.Hour))
	dir := tree(t, t.TempDir(),
		"c", cert, "k", key, "t", goodTokens, "jatah.yaml", "tls: {cert_file: c, key_file: k}\ntokens_file: t\n",
	)
	s := Read(filepath.Join(dir, "jatah.yaml"), nil, nil)
	if again := s.Reread(); again.Fingerprint() != s.Fingerprint() {
		t.Error("nothing has changed")
	}
	for _, name := range []string{"c", "k", "t"} {
		before := s.Fingerprint()
		path := filepath.Join(dir, name)
		write(t, path, string(mustRead(t, path))+"\n")
		if s = s.Reread(); s.Fingerprint() == before {
			t.Errorf("a change of %s shows nowhere", name)
		}
	}
	before := s.Fingerprint()
	os.Remove(filepath.Join(dir, "t"))
	if s = s.Reread(); s.Fingerprint() == before {
		t.Error("the file that is gone shows nowhere")
	}
	// Other names in the configuration are other files.
	write(t, filepath.Join(dir, "jatah.yaml"), "tokens_file: u\n")
	write(t, filepath.Join(dir, "u"), goodTokens)
	cfg, err := s.Reread().Config()
	expect.Equal(t, "error", err, nil)
	expect.Equal(t, "TLS", cfg.TLS, nil)
	expect.Equal(t, "tokens", cfg.Tokens.Len(), 2)
}

func TestVariablesOfClientsAreNoSettings(t *testing.T) {
	environ := []string{"JATAH_ADDR=https://x", "JATAH_TOKEN=x", "JATAH_CA=x", "JATAH_CERT=x", "JATAH_KEY=x"}
	mustMerge(t, "", environ...)
	environ = append(environ, "JATAH_TOKEN_FILE=x")
	_, err := Merge(nil, environ, nil)
	expectError(t, "a name that may have been meant for another", err, "JATAH_TOKENS_FILE")
	if _, err := Merge(nil, environ, []Setting{{"--tokens-file", "tokens_file", "t"}}); err != nil {
		t.Error(err)
	}
}

func TestAnExposedAPINeedsCredentialsOrAnOptOut(t *testing.T) {
	const (
		https  = "\ntls: {cert_file: c, key_file: k"
		remedy = "1:7: http: ... `tokens_file: tokens.yaml` ... `insecure_http: true` ... JATAH_INSECURE_HTTP"
	)
	for file, want := range map[string]string{
		"http: ':1'":       remedy,
		"http: 10.0.0.1:1": remedy,
		"http: n1.example:1\ncluster: {insecure: true}":                          remedy,
		"http: 0.0.0.0:1" + https + "}":                                          remedy,
		"http: 0.0.0.0:1" + https + ", client_ca_file: a, client_auth: request}": remedy,
	} {
		_, err := Merge(&Document{Name: "jatah.yaml", Data: []byte(file)}, nil, nil)
		expectError(t, file, err, want)
	}
	cfg := mustMerge(t, "http: 0.0.0.0:1", "JATAH_INSECURE_HTTP=true")
	expect.Equal(t, "Insecure of Access", cfg.Access().Insecure, true)
	for _, credentials := range []string{"\ntokens_file: t", https + ", client_ca_file: a}"} {
		cfg := mustMerge(t, "http: 0.0.0.0:1"+credentials, "JATAH_INSECURE_HTTP=true")
		expect.Equal(t, "Insecure beside credentials", cfg.Access().Insecure, false)
		expect.Equal(t, "a warning", strings.HasPrefix(cfg.Warnings[0], "insecure_http has no effect"), true)
	}
}

func TestAnExposedAPIGetsAWarning(t *testing.T) {
	const https = "\ntls: {cert_file: c, key_file: k}"
	for file, want := range map[string]string{
		"http: 127.0.0.1:1":                        "",
		"http: localhost:1\ninsecure_admin: true":  "",
		"http: '[::1]:1'\ntokens_file: t":          "",
		"http: ':1'\ninsecure_http: true":          "insecure_http: anyone who can reach",
		"http: n1.example:1\ninsecure_admin: true": "insecure_admin: anyone who can reach",
		"http: 10.0.0.1:1\ntokens_file: t":         "tokens without tls",
		"http: 10.0.0.1:1\ntokens_file: t" + https: "",

		"http: 0.0.0.0:1\ntls: {cert_file: c, key_file: k, client_ca_file: a}": "",
	} {
		got := strings.Join(mustMerge(t, file).Warnings, "|")
		if !strings.HasPrefix(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got the warnings %q, want %q", file, got, want)
		}
	}
}
