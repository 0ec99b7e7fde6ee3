package config

import "github.com/jatah-io/jatah/httpapi"

// checkHTTP rejects an API that other machines can call without credentials, unless the user has asked for that.
// Tokens without TLS are legal, because a service mesh may encrypt the traffic.
func (l *loader) checkHTTP() {
	c := &l.cfg
	authenticates := c.TokensFile != "" || c.TLS.requiresCertificate()
	if authenticates && c.InsecureHTTP { // no error, because a rejected reload would leave the port open
		l.warn("insecure_http has no effect, because callers need a token or a client certificate: remove it")
		c.InsecureHTTP = false
	}
	switch {
	case isLoopback(c.HTTP):
	case c.TokensFile == "" && c.InsecureAdmin:
		l.warn("insecure_admin: anyone who can reach %s may change limits, reset keys and forget members", c.HTTP)
	case c.InsecureHTTP:
		l.warn("insecure_http: anyone who can reach %s may list keys, and spend or refund their tokens", c.HTTP)
	case !authenticates:
		l.problem(l.at[httpPath], httpPath, "other machines can reach %s, where anyone could list keys and spend or "+
			"refund their tokens: write `tokens_file: tokens.yaml` (see docs/how-to/deploy.md#secure-the-cluster), "+
			"require client certificates, or listen on 127.0.0.1. If a firewall or a mesh decides who may call, "+
			"write `insecure_http: true` (the flag is --insecure-http, and the variable JATAH_INSECURE_HTTP)", c.HTTP)
	case c.TLS == nil:
		l.warn("tokens without tls: clients send their tokens to %s in the clear", c.HTTP)
	}
}

// Access returns the access rules of the HTTP API.
func (c *Config) Access() httpapi.Access {
	return httpapi.Access{
		Tokens:             (*httpapi.Tokens)(c.Tokens),
		Insecure:           c.InsecureHTTP,
		InsecureAdmin:      c.InsecureAdmin,
		RequireCertificate: c.TLS.requiresCertificate(),
	}
}
