package config

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"
)

// TLS holds the section tls. Copies share their slices and pools.
type TLS struct {
	CertFile, KeyFile, ClientCAFile string
	ClientAuth                      tls.ClientAuthType // applies only with ClientCAFile

	// [Read] loads the following fields from the files.
	Certificate tls.Certificate // with its Leaf
	ClientCAs   *x509.CertPool  // nil: there is no ClientCAFile
	// ClientCAsUntil is when the first of ClientCAs expires.
	ClientCAsUntil time.Time
}

// checkTLS reports missing fields of the section tls.
func (l *loader) checkTLS() {
	t := l.cfg.TLS
	if t == nil {
		return
	}
	section, _ := l.lastInSection(tlsPath)
	if t.CertFile == "" {
		l.problem(section, certPath, "is missing: TLS needs the file with the certificate, in PEM")
	}
	if t.KeyFile == "" {
		l.problem(section, keyPath, "is missing: TLS needs the file with the key of the certificate, in PEM")
	}
	if t.ClientAuth != tls.NoClientCert && t.ClientCAFile == "" {
		l.problem(l.at[clientAuthPath], clientAuthPath, "needs %s, the CAs that sign client certificates", clientCAPath)
	}
}

// readTLS parses the certificates and the key. files has their contents, by path.
func (l *loader) readTLS(t *TLS, files map[string]credentialFile) {
	content := func(field, path string) (credentialFile, bool) {
		isNamed := path != "" // checkTLS reports a missing name
		return files[path], isNamed && l.wasRead(field, files[path], "name an existing file")
	}
	var err error
	cert, hasCert := content(certPath, t.CertFile)
	key, hasKey := content(keyPath, t.KeyFile)
	if hasCert && hasKey {
		if key.worldReadable {
			l.warn("%s: every user of this machine can read the key of the certificate: run chmod o-r", t.KeyFile)
		}
		t.Certificate, err = tls.X509KeyPair(cert.data, key.data)
		if err != nil {
			l.problem(l.at[certPath], certPath, "%s and %s are not a matching certificate and key: %v",
				t.CertFile, t.KeyFile, err)
		}
	}
	if cas, hasCAs := content(clientCAPath, t.ClientCAFile); hasCAs {
		t.ClientCAs, t.ClientCAsUntil, err = readCAs(cas.data)
		if err != nil {
			l.problem(l.at[clientCAPath], clientCAPath, "%s: %v", t.ClientCAFile, err)
		}
	}
}

// readCAs parses certificates and fails on a bad one. x509.CertPool would skip it silently, and lock clients out.
func readCAs(data []byte) (pool *x509.CertPool, until time.Time, err error) {
	pool = x509.NewCertPool()
	for n := 1; ; n++ {
		var block *pem.Block
		block, data = pem.Decode(data)
		switch {
		case block == nil && n == 1:
			return nil, until, errors.New("has no certificate in PEM, which begins with -----BEGIN CERTIFICATE-----")
		case block == nil:
			return pool, until, nil
		case block.Type != "CERTIFICATE":
			return nil, until, fmt.Errorf("has a %.40q in it: it must have certificates only", block.Type)
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, until, fmt.Errorf("certificate %d in it cannot be read: %w", n, err)
		}
		pool.AddCert(cert)
		if until.IsZero() || cert.NotAfter.Before(until) {
			until = cert.NotAfter
		}
	}
}

// requiresCertificate reports whether each client must show a certificate. t may be nil.
func (t *TLS) requiresCertificate() bool {
	return t != nil && t.ClientAuth == tls.RequireAndVerifyClientCert
}

// Same reports whether both serve the same certificate and accept the same clients.
func (t *TLS) Same(o *TLS) bool {
	sameChain := slices.EqualFunc(t.Certificate.Certificate, o.Certificate.Certificate, bytes.Equal)
	sameClients := t.ClientAuth == o.ClientAuth && t.ClientCAs.Equal(o.ClientCAs) // Equal accepts nil
	return sameChain && sameClients
}
