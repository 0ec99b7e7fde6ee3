package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"os"
	"os/user"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/server/internal/config"
)

const (
	defaultAddr = "http://127.0.0.1:8080"
	// callTimeout bounds one call to a node; a decision takes milliseconds. Connecting gets a third of it, which must
	// exceed the 5 s after which a resolver asks its second name server.
	callTimeout = 20 * time.Second
	// completionTimeout bounds the wait of a user who has pressed Tab.
	completionTimeout = 2 * time.Second
)

// httpClient is nil, which selects the client's own connection pool. Tests replace it to call a node without a socket.
var httpClient *http.Client

// api holds the address of a running node and the credentials for it.
type api struct {
	base                     string
	given                    bool // a flag or variable has set base
	tokenFile, ca, cert, key string
	token                    string // has no flag: flags can be read by every user of the machine
	asJSON                   bool   // print the node's answer unformatted

	header http.Header    // of each request; may be nil
	client *client.Client // made by the first call
}

// register adds the flags to the command and its subcommands. Variables fill in the flags that are not given.
func (a *api) register(cmd *cobra.Command) {
	flags := cmd.PersistentFlags()
	flags.StringVar(&a.base, "addr", "",
		"`address` of a node's HTTP API, such as https://n1:8443; or JATAH_ADDR (default "+defaultAddr+")")
	flags.StringVar(&a.tokenFile, "token-file", "",
		"a `file` or pipe with the token to send; or JATAH_TOKEN_FILE, or the token itself in JATAH_TOKEN")
	flags.StringVar(&a.ca, "ca", "",
		"a `file` with the CA certificates that verify the node, in PEM; or JATAH_CA (default the system's CAs)")
	flags.StringVar(&a.cert, "cert", "", "a `file` with a client certificate, in PEM; or JATAH_CERT")
	flags.StringVar(&a.key, "key", "", "a `file` with the client certificate's key; or JATAH_KEY")
	cmd.PersistentPreRun = func(*cobra.Command, []string) { a.readVariables() }
}

// registerWithJSON is [api.register], and also adds --json to the command itself.
func (a *api) registerWithJSON(cmd *cobra.Command) {
	a.register(cmd)
	cmd.Flags().BoolVar(&a.asJSON, "json", false, "print the node's answer as JSON")
}

func (a *api) readVariables() {
	if a.tokenFile == "" {
		a.tokenFile = os.Getenv(config.ClientTokenFile)
		a.token = os.Getenv(config.ClientToken)
	}
	a.ca = cmp.Or(a.ca, os.Getenv(config.ClientCA))
	a.cert = cmp.Or(a.cert, os.Getenv(config.ClientCert))
	a.key = cmp.Or(a.key, os.Getenv(config.ClientKey))
	a.base = cmp.Or(a.base, os.Getenv(config.ClientAddr))
	a.given = a.base != ""
	a.base = cmp.Or(a.base, defaultAddr)
}

// newClient adds one setting after the other to the client, so that an error can name the flag that caused it.
func (a *api) newClient(attempts int) (c *client.Client, err error) {
	if a.token != "" && a.tokenFile != "" {
		return nil, errors.New("JATAH_TOKEN and JATAH_TOKEN_FILE are both set; keep one of them")
	}
	cfg := client.Config{HTTP: httpClient, Timeout: callTimeout, Retry: client.Retry{Attempts: attempts}}
	cfg.Header = http.Header{bodies.UserHeader: {whoAmI()}}
	maps.Copy(cfg.Header, a.header)
	for _, setting := range []struct {
		name string
		add  func()
	}{
		{"--addr", func() { cfg.Addrs = []string{a.base} }},
		{"JATAH_TOKEN", func() { cfg.Token = a.token }},
		{"--token-file", func() { cfg.TokenFile = a.tokenFile }},
		{"--ca", func() { cfg.CAFile = a.ca }},
		{"--cert and --key", func() { cfg.CertFile, cfg.KeyFile = a.cert, a.key }},
	} {
		setting.add()
		if c, err = client.New(cfg); err != nil {
			return nil, fmt.Errorf("%s: %s", setting.name, errtext.Message(err))
		}
	}
	return c, nil
}

// whoAmI returns user@host, which a node records beside each change. A container's user may have no name.
func whoAmI() string {
	name := fmt.Sprint("uid", os.Getuid())
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	host, _ := os.Hostname()
	return printable(name + "@" + host)
}

// completeLimit offers the names of the node's limits for a command's first argument.
func (a *api) completeLimit(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	a.readVariables() // completion runs no PersistentPreRun
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	list, _ := fetch[bodies.Limits](ctx, a, "/v1/limits") // a shell cannot show an error, so it gets no names
	names = convert.All(list.Limits, func(l client.Limit) string { return l.Name })
	return names, cobra.ShellCompDirectiveNoFileComp
}

// call sends a request, and fails unless the answer has one of the wanted statuses. After an error, the response has
// only the status, which is 0 if there was no answer.
func (a *api) call(ctx context.Context, method, path string, body any, want ...int) (r client.Response, err error) {
	if a.client == nil {
		if a.client, err = a.newClient(1); err != nil {
			return r, err
		}
	}
	var beganTLS atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{TLSHandshakeStart: func() { beganTLS.Store(true) }})
	r, err = a.client.Do(ctx, method, path, body)
	var p *client.Problem
	switch {
	case errors.As(err, &p):
		return client.Response{Status: p.Status}, a.explainProblem(p)
	case err != nil && beganTLS.Load() && ctx.Err() == nil:
		return r, runningError{a.explainTLS(err)}
	case err != nil:
		return r, fmt.Errorf("%s; is the node running, and is --addr right?", errtext.Message(err))
	case !slices.Contains(want, r.Status):
		return client.Response{Status: r.Status},
			fmt.Errorf("%s answered %d %s", r.Addr, r.Status, http.StatusText(r.Status))
	}
	return r, nil
}

// unexpected names the node in an error from parsing its response. err may be nil.
func (a *api) unexpected(err error) error {
	if err != nil {
		return fmt.Errorf("unexpected response from %s: %w", a.base, err)
	}
	return nil
}

// ask is [api.call], and parses the response.
func ask[T any](
	ctx context.Context, node *api, method, path string, body any, want ...int,
) (v T, r client.Response, err error) {
	if r, err = node.call(ctx, method, path, body, want...); err == nil {
		err = node.unexpected(json.Unmarshal(r.Body, &v))
	}
	return v, r, err
}

// fetch gets path and parses the response.
func fetch[T any](ctx context.Context, node *api, path string) (T, error) {
	v, _, err := ask[T](ctx, node, http.MethodGet, path, nil, http.StatusOK)
	return v, err
}

// show gets path and prints the response, either as JSON or with format.
func show[T any](cmd *cobra.Command, node *api, path string, format func(io.Writer, T)) error {
	v, r, err := ask[T](cmd.Context(), node, http.MethodGet, path, nil, http.StatusOK)
	switch {
	case node.asJSON && r.Status == http.StatusOK: // even if this version cannot parse it
		printAnswer(cmd.OutOrStdout(), r.Body)
		return nil
	case err == nil:
		format(cmd.OutOrStdout(), v)
	}
	return err
}

// explainProblem names the flag that helps if the node has rejected the caller.
func (a *api) explainProblem(p *client.Problem) error {
	text := errtext.Message(p)
	sentToken := a.token != "" || a.tokenFile != ""
	// A Go server with TLS answers plain HTTP with a 400 in plain text. Each problem of the API has a type.
	mayNeedTLS := p.Status == http.StatusBadRequest && p.Type == "" && !strings.HasPrefix(a.base, "https://")
	switch {
	case p.Status == http.StatusUnauthorized && !sentToken:
		return fmt.Errorf("%s; give a token with --token-file or JATAH_TOKEN_FILE", text)
	case errors.Is(p, client.ErrUnknownOverride):
		return errors.New("there is no such override or block, or it has ended; `jatah override list` shows how to " +
			"name each one; `jatah unblock` removes a block, and `jatah override remove` an override; " +
			"an override in the limit's definition must be removed there; " +
			"if the key is only over its limit, `jatah reset` clears its usage")
	case mayNeedTLS:
		return fmt.Errorf("%s; if the node requires TLS, write https:// in --addr", text)
	}
	return errors.New(text)
}

// runningError comes from a node that is running. The caller's settings are probably missing or wrong.
type runningError struct{ error }

// explainTLS names the flag that helps if a server has accepted a connection for TLS, and then has not answered.
func (a *api) explainTLS(err error) error {
	text := errtext.Message(err)
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%s; give the certificate of its CA with --ca", text)
	case errors.As(err, new(x509.HostnameError)):
		return fmt.Errorf("%s; use a host name that the certificate lists", text)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return errors.New(text)
	case errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("%s does not use TLS: write http:// in --addr", a.base)
	}
	// A rejected client certificate shows as an alert or as a closed connection, whichever arrives first.
	return fmt.Errorf("%s; if the node requires a certificate signed by its client_ca_file, "+
		"give one with --cert and --key", text)
}
