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
	"net/http"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/config"
)

// askTime bounds one question to a node; a decision takes milliseconds.
const askTime = 10 * time.Second

// api holds the address of a running node and the credentials for it.
type api struct {
	base                     string
	given                    bool // a flag or variable has set base
	tokenFile, ca, cert, key string
	token                    string // has no flag: flags can be read by every user of the machine

	client *client.Client // made by the first call
}

const defaultAddr = "http://127.0.0.1:8080"

// register adds the flags. After parsing, variables fill in the flags that were not given.
func (a *api) register(flags *flagSet) {
	flags.StringVar(&a.base, "addr", "",
		"`address` of a node's HTTP API, such as https://n1:8443; or JATAH_ADDR (default "+defaultAddr+")")
	flags.StringVar(&a.tokenFile, "token-file", "",
		"a `file` with the token to send; or JATAH_TOKEN_FILE, or the token itself in JATAH_TOKEN")
	flags.StringVar(&a.ca, "ca", "",
		"a `file` with the CA certificates that verify the node, in PEM; or JATAH_CA (default the system's CAs)")
	flags.StringVar(&a.cert, "cert", "", "a `file` with a client certificate, in PEM; or JATAH_CERT")
	flags.StringVar(&a.key, "key", "", "a `file` with the client certificate's key; or JATAH_KEY")
	flags.parsed = append(flags.parsed, a.complete)
}

// complete reads the variables for all flags that were not given.
func (a *api) complete(environ []string) {
	flagged := a.tokenFile != ""
	for _, one := range []struct {
		name string
		to   *string
	}{
		{config.ClientAddr, &a.base}, {config.ClientTokenFile, &a.tokenFile}, {config.ClientCA, &a.ca},
		{config.ClientCert, &a.cert}, {config.ClientKey, &a.key}, {config.ClientToken, &a.token},
	} {
		for _, entry := range environ {
			if value, ok := strings.CutPrefix(entry, one.name+"="); ok && *one.to == "" {
				*one.to = value
			}
		}
	}
	if a.given = a.base != ""; !a.given {
		a.base = defaultAddr
	}
	if flagged {
		a.token = ""
	}
}

// dial makes the client.
func (a *api) dial() (err error) {
	if a.client != nil {
		return nil
	}
	a.client, err = client.New(client.Config{
		Addrs: []string{a.base}, Timeout: askTime, Retry: client.Retry{Attempts: 1},
		Token: a.token, TokenFile: a.tokenFile, CAFile: a.ca, CertFile: a.cert, KeyFile: a.key,
	})
	if err == nil {
		return nil
	}
	text := strings.TrimPrefix(err.Error(), client.ErrConfig.Error()+": ")
	for _, words := range [][2]string{
		{"Token and TokenFile are both set", "JATAH_TOKEN and JATAH_TOKEN_FILE are both set"},
		{"Addrs: ", "--addr: "}, {"TokenFile: ", "--token-file: "}, {"Token ", "JATAH_TOKEN "},
		{"CAFile: ", "--ca: "}, {"CertFile and KeyFile: ", "--cert and --key: "},
	} {
		if rest, ok := strings.CutPrefix(text, words[0]); ok {
			text = words[1] + rest
			break
		}
	}
	return errors.New(text)
}

// call sends a request once. It returns the answer's body if the status is one of the wanted ones.
func (a *api) call(ctx context.Context, method, path string, body any, want ...int) (int, []byte, error) {
	if err := a.dial(); err != nil {
		return 0, nil, err
	}
	r, err := a.client.Do(ctx, method, path, body)
	var p *client.Problem
	switch {
	case errors.As(err, &p):
		return p.Status, nil, a.advise(p)
	case err != nil:
		return 0, nil, a.unanswered(err)
	case !slices.Contains(want, r.Status):
		return r.Status, nil, fmt.Errorf("%s answered %d %s", r.Addr, r.Status, http.StatusText(r.Status))
	}
	return r.Status, r.Body, nil
}

// advise names the flag that helps if the node has refused the caller.
func (a *api) advise(p *client.Problem) error {
	err := plain(p)
	switch {
	case p.Status == http.StatusUnauthorized && a.token == "" && a.tokenFile == "":
		return fmt.Errorf("%w; give a token with --token-file or JATAH_TOKEN_FILE", err)
	case p.Status == http.StatusBadRequest &&
		strings.HasPrefix(p.Detail, "Client sent an HTTP request to an HTTPS server"):
		return fmt.Errorf("%s requires TLS: write https:// in --addr", a.base)
	}
	return err
}

// answered marks an error from a node that is running. The caller's settings are missing or wrong.
type answered struct{ error }

// unanswered suggests why the node did not answer.
func (a *api) unanswered(err error) error {
	var unknown x509.UnknownAuthorityError
	var name x509.HostnameError
	var record tls.RecordHeaderError
	switch text := err.Error(); {
	case errors.As(err, &unknown):
		return answered{fmt.Errorf("%w; give the certificate of its CA with --ca", plain(err))}
	case errors.As(err, &name):
		return answered{fmt.Errorf("%w; use a host name that the certificate lists", plain(err))}
	case errors.As(err, &record), strings.Contains(text, "server gave HTTP response to HTTPS client"):
		return answered{fmt.Errorf("%s does not use TLS: write http:// in --addr", a.base)}
	case strings.Contains(text, "client conn could not be established"), // the node closed before the request
		// Or during it.
		strings.HasPrefix(a.base, "https://") && (errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)):
		return answered{
			fmt.Errorf("%w; if the node requires a client certificate (client_ca_file), give one with --cert and --key",
				plain(err)),
		}
	case strings.Contains(text, "certificate required"), strings.Contains(text, "bad certificate"),
		strings.Contains(text, "unknown certificate authority"):
		return answered{
			fmt.Errorf("%w; the node requires a certificate signed by its client_ca_file: "+
				"give one with --cert and --key", plain(err)),
		}
	}
	return fmt.Errorf("%w; is the node running, and is --addr right?", plain(err))
}

// plain rewords an error of package client for the command line.
func plain(err error) error { return errors.New(strings.ReplaceAll(err.Error(), "client: ", "")) }

func take(ctx context.Context, c console, args []string) error {
	flags := newFlags("take", "Asks a node whether KEY may have COST tokens of LIMIT, and takes them if so.\n"+
		"The exit code is 0 if allowed, and 3 if denied.")
	var node api
	node.register(flags)
	cost := flags.Int64("cost", 1, "tokens to take; 0 only shows the state; `count`")
	plan := flags.String("plan", "", "the key's plan, such as pro; `name`")
	raw := flags.Bool("json", false, "print the node's answer as JSON")
	if err := flags.parse(c, args, 2); err != nil {
		return err
	}
	body := map[string]any{"limit": flags.Arg(0), "key": flags.Arg(1), "cost": *cost}
	if *plan != "" {
		body["plan"] = *plan
	}
	// 503 with a decision is a denial by fallback; one without is an error of the call.
	_, answer, err := node.call(ctx, http.MethodPost, "/v1/take", body, http.StatusOK, http.StatusTooManyRequests,
		http.StatusServiceUnavailable)
	if err != nil {
		return err
	}
	var d client.Decision
	if err := json.Unmarshal(answer, &d); err != nil {
		return fmt.Errorf("the answer of %s is not a decision: %w", node.base, err)
	}
	if *raw {
		fmt.Fprintln(c.out, strings.TrimSpace(string(answer)))
	} else {
		fmt.Fprintln(c.out, sentence(d))
	}
	if !d.Allowed {
		return errDenied
	}
	return nil
}

func sentence(d client.Decision) string {
	var b strings.Builder
	word := "denied"
	if d.Allowed {
		word = "allowed"
	}
	fmt.Fprintf(&b, "%s: %s %s", word, d.Limit, strings.Join(d.Key, " "))
	if d.Plan != "" {
		b.WriteString(" as " + d.Plan)
	}
	fmt.Fprintf(&b, ", cost %d; %d left", d.Cost, d.Remaining)
	if d.Delay > 0 {
		fmt.Fprintf(&b, ", go on in %v", d.Delay)
	}
	switch {
	case d.Allowed && d.ResetAfter > 0 && d.ResetAfter != client.Never:
		fmt.Fprintf(&b, ", full in %v", d.ResetAfter)
	case !d.Allowed && d.RetryAfter != client.Never:
		fmt.Fprintf(&b, ", retry in %v", d.RetryAfter)
	case !d.Allowed:
		b.WriteString(", waiting will not help")
		if d.Reason != "" {
			b.WriteString(": " + d.Reason)
		}
	}
	fmt.Fprintf(&b, " (%s, decided by %s)", d.Mode, d.Source)
	if d.DryRun {
		b.WriteString(" (dry run: it would be denied)")
	}
	return b.String()
}

func showCluster(ctx context.Context, c console, args []string) error {
	flags := newFlags("cluster", "Shows the members, their partitions and leases, and the coordinator.\n"+
		"This is the view of one node.")
	var node api
	node.register(flags)
	raw := flags.Bool("json", false, "print the node's answer as JSON")
	if err := flags.parse(c, args, 0); err != nil {
		return err
	}
	_, answer, err := node.call(ctx, http.MethodGet, "/v1/cluster", nil, http.StatusOK)
	if err != nil {
		return err
	}
	if *raw {
		fmt.Fprintln(c.out, strings.TrimSpace(string(answer)))
		return nil
	}
	var v client.Cluster
	if err := json.Unmarshal(answer, &v); err != nil {
		return fmt.Errorf("the answer of %s is not a view of the cluster: %w", node.base, err)
	}
	printCluster(c.out, v)
	return nil
}

func printCluster(w io.Writer, v client.Cluster) {
	grace := "never"
	if v.Grace != client.Never {
		grace = v.Grace.String()
	}
	state := "ready"
	if !v.Ready {
		state = "not ready: " + v.Reason
	}
	fmt.Fprintf(w, "as %s sees it (%s): %s, grace %s\n\n", v.Node, state, tableOf(v), grace)
	tab := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tab, "NODE\tSTATE\tCLUSTER\tHTTP\tPARTITIONS\tROLE\tLEASE\tVERSION")
	for _, m := range v.Members {
		name, state := m.Name, m.State
		if m.Self {
			name += " *"
		}
		if !m.Since.IsZero() && m.State != "alive" {
			state += " since " + m.Since.Format(time.RFC3339)
		}
		lease := "no"
		if m.Leased {
			lease = "yes"
		}
		fmt.Fprintf(tab, "%s\t%s\t%s\t%s\t%d\t%s\t%s\t%s\n",
			name, state, m.Addr, m.HTTP, m.Partitions, roleOf(m, v.Coordinator), lease, m.Version)
	}
	tab.Flush()
}

// tableOf describes the member table and its coordinator.
func tableOf(v client.Cluster) string {
	switch {
	case v.Lease == client.Never:
		return "it runs alone"
	case v.Table == 0:
		return "it is in no member table"
	}
	members := fmt.Sprintf("%d members", v.K)
	if v.K == 1 {
		members = "1 member"
	}
	return fmt.Sprintf("%s in table %d, %s coordinates", members, v.Table, cmp.Or(v.Coordinator, "nobody"))
}

func roleOf(m client.Member, coordinator string) string {
	switch {
	case !m.InTable:
		return "not in the table"
	case m.Leaving:
		return "leaving"
	case m.Name == coordinator:
		return "coordinator"
	case m.Voter:
		return "voter"
	}
	return "member"
}

func forget(ctx context.Context, c console, args []string) error {
	flags := newFlags("forget", "Tells the cluster that a failed member is dead.\n"+
		"Nodes without a majority then need not wait for grace. Use it only if the process is really gone.")
	var node api
	node.register(flags)
	if err := flags.parse(c, args, 1); err != nil {
		return err
	}
	name := flags.Arg(0)
	_, _, err := node.call(ctx, http.MethodPost, "/v1/forget?node="+url.QueryEscape(name), nil, http.StatusOK,
		http.StatusNoContent)
	if err != nil {
		return err
	}
	fmt.Fprintf(c.out, "forgot %s\n", name)
	return nil
}
