package client

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lib/errtext"
)

const (
	// tokenReloadInterval is the interval at which a token file is read again.
	tokenReloadInterval = time.Minute
	// maxTokenFile bounds the size of a token file, in bytes.
	maxTokenFile = 4096
	// maxRedirects is the same bound as in net/http.
	maxRedirects = 10
)

// credential is the token that a client sends. Safe for concurrent use.
type credential struct {
	file string // "": it never changes

	mu   sync.Mutex
	head []string // the header's value
	read time.Time
}

// newCredential returns nil if no token is to be sent.
func newCredential(cfg *Config) (*credential, error) {
	switch {
	case cfg.Token != "" && cfg.TokenFile != "":
		return nil, errtext.Errorf("%w: Token and TokenFile are both set; keep one of them", ErrConfig)
	case cfg.Token != "":
		head, err := bearer(cfg.Token)
		if err != nil {
			return nil, badField("Token", err)
		}
		return &credential{head: head}, nil
	case cfg.TokenFile == "":
		return nil, nil
	}
	head, err := readToken(cfg.TokenFile)
	if err != nil {
		return nil, badField("TokenFile", err)
	}
	return &credential{file: cfg.TokenFile, head: head, read: time.Now()}, nil
}

// bearer builds the value of Authorization. The error does not show the token.
func bearer(token string) ([]string, error) {
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r >= 0x7f }) {
		return nil,
			errors.New("is not a token: it must be one word of ASCII, exactly as in the tokens_file of the nodes")
	}
	return []string{"Bearer " + token}, nil
}

func readToken(file string) ([]string, error) {
	data, err := readCredentialFile(file)
	if err != nil {
		return nil, err
	}
	if len(data) > maxTokenFile {
		return nil, fmt.Errorf("%s is larger than a token; the file must hold only the token", file)
	}
	head, err := bearer(string(bytes.TrimSpace(data)))
	if err != nil {
		return nil, fmt.Errorf("the content of %s %w", file, err)
	}
	return head, nil
}

// header returns the current value of Authorization, or nil if c is nil.
func (c *credential) header() []string {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); c.file != "" && now.Sub(c.read) >= tokenReloadInterval {
		c.reload(now)
	}
	return c.head
}

// renewed reports whether the file now holds a token other than the rejected one.
func (c *credential) renewed(rejected []string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.file != "" && c.head[0] == rejected[0] {
		c.reload(time.Now())
	}
	return c.head[0] != rejected[0]
}

// reload reads the file again. If that fails, the old token stays, because a rotation may be replacing the file.
func (c *credential) reload(now time.Time) {
	c.read = now
	if head, err := readToken(c.file); err == nil && head[0] != c.head[0] {
		c.head = head
	}
}

// transport returns the client's own pool, with the authorities and certificates of cfg if there are any.
func transport(cfg *Config, dialTimeout time.Duration) (http.RoundTripper, error) {
	t := &tls.Config{MinVersion: tls.VersionTLS12}
	if cfg.CAFile != "" {
		data, err := readCredentialFile(cfg.CAFile)
		if err != nil {
			return nil, badField("CAFile", err)
		}
		t.RootCAs = x509.NewCertPool()
		if !t.RootCAs.AppendCertsFromPEM(data) {
			return nil, badField("CAFile", fmt.Errorf("%s has no certificate in PEM", cfg.CAFile))
		}
	}
	if cfg.CertFile != "" || cfg.KeyFile != "" {
		if _, err := readKeyPair(cfg.CertFile, cfg.KeyFile); err != nil {
			return nil, badField("CertFile and KeyFile", err)
		}
		// Each connection reads the files, so that certificates can be rotated.
		t.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := readKeyPair(cfg.CertFile, cfg.KeyFile)
			if err != nil {
				return nil, fmt.Errorf("%w: %w", errKeyPair, err)
			}
			return pair, nil
		}
	}
	return newPool(t, dialTimeout), nil
}

// errKeyPair means that the client certificate could not be read again for a new connection.
var errKeyPair = errors.New("CertFile and KeyFile")

// isTLSMismatch reports whether a peer has answered, but one side rejects the other's certificate or protocol.
func isTLSMismatch(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, notTLS := errors.AsType[tls.RecordHeaderError](err)
	op, _ := errors.AsType[*net.OpError](err)
	alerted := op != nil && op.Op == "remote error"
	return untrusted || notTLS || alerted || errors.Is(err, http.ErrSchemeMismatch) || errors.Is(err, errKeyPair)
}

// restrictRedirects returns a client that follows no redirect to another host or out of TLS. That protects the token.
func restrictRedirects(c *http.Client) *http.Client {
	own := *c
	then := c.CheckRedirect
	own.CheckRedirect = func(r *http.Request, via []*http.Request) error {
		from := via[0].URL
		leavesTLS := from.Scheme == "https" && r.URL.Scheme != "https"
		switch {
		case r.URL.Host != from.Host || leavesTLS:
			return http.ErrUseLastResponse
		case then != nil:
			return then(r, via)
		case len(via) >= maxRedirects:
			return errors.New("stopped after 10 redirects")
		}
		return nil
	}
	return &own
}
