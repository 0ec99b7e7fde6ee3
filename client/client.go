package client

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/errtext"
)

// Config says which nodes to ask, and how. Only Addrs is needed.
type Config struct {
	// Addrs lists the HTTP addresses of one or more nodes, such as http://127.0.0.1:8080 or https://n1.example:8443.
	// The default scheme is http.
	Addrs []string
	// Token is sent with every request. TokenFile names a file that holds the token instead. The client reads the file
	// again every minute and after a node rejects the token, so you can rotate tokens without a restart. Redirects
	// never carry the token to another host.
	Token, TokenFile string
	// CAFile holds the PEM authorities for the nodes' certificates. The default is the system's pool. CertFile and
	// KeyFile hold the client certificate, which each new connection reads again. If you set HTTP, use its
	// TLSClientConfig instead.
	CAFile, CertFile, KeyFile string
	// HTTP sends the requests. Its Timeout should be 0. The default is like http.DefaultTransport, with its own
	// connection pool and a dial timeout of 1 s.
	HTTP *http.Client
	// Header is sent with every request, for example for a proxy. A token replaces Authorization.
	Header http.Header
	// Timeout bounds one try. The default is 5 s.
	Timeout time.Duration
	Retry   Retry
	Batch   Batch
}

// Client asks the nodes of one cluster. Use [New]. It is safe for concurrent use.
type Client struct {
	addrs   []string
	shown   []string // the addresses without passwords, for errors
	http    *http.Client
	header  http.Header
	timeout time.Duration
	retry   Retry
	at      atomic.Int32 // index of the address that is asked first
	token   *credential  // nil: none is sent
	batcher *batcher     // nil: takes are not shared
}

// New returns a client without contacting a node. Errors wrap ErrConfig.
func New(cfg Config) (*Client, error) {
	c := &Client{http: cfg.HTTP, header: cfg.Header.Clone(), timeout: cfg.Timeout}
	if len(cfg.Addrs) == 0 {
		return nil, errtext.Errorf("%w: Addrs is empty; name at least one node, such as http://127.0.0.1:8080",
			ErrConfig)
	}
	for _, addr := range cfg.Addrs {
		base, shown, err := baseOf(addr)
		if err != nil {
			return nil, err
		}
		c.addrs = append(c.addrs, base)
		c.shown = append(c.shown, shown)
	}
	switch {
	case c.timeout < 0:
		return nil, errtext.Errorf("%w: Timeout must not be negative; leave it 0 for 5 s", ErrConfig)
	case c.timeout == 0:
		c.timeout = 5 * time.Second
	}
	var err error
	if c.token, err = newCredential(&cfg); err != nil {
		return nil, err
	}
	if c.http == nil {
		pool, err := transport(&cfg)
		if err != nil {
			return nil, err
		}
		c.http = &http.Client{Transport: pool}
	} else if cfg.CAFile != "" || cfg.CertFile != "" || cfg.KeyFile != "" {
		return nil, errtext.Errorf("%w: CAFile, CertFile and KeyFile cannot be combined with the field HTTP; "+
			"set the TLSClientConfig of its transport", ErrConfig)
	}
	if c.token != nil {
		c.http = withoutLeaks(c.http)
	}
	if c.retry, err = cfg.Retry.withDefaults(time.Minute); err != nil {
		return nil, err
	}
	if c.batcher, err = newBatcher(c, cfg.Batch); err != nil {
		return nil, err
	}
	c.at.Store(rand.Int32N(int32(len(c.addrs)))) // spreads clients over the nodes
	return c, nil
}

// baseOf adds a scheme to an address and removes a trailing slash. shown is the same without a password.
func baseOf(addr string) (base, shown string, err error) {
	base = addr
	if !strings.Contains(base, "://") {
		base = "http://" + base
	}
	u, err := url.Parse(base)
	if err != nil || !isBaseURL(u) {
		return "", "", badField("Addrs",
			fmt.Errorf("%q is not the address of a node; write it as http://127.0.0.1:8080", addr))
	}
	return strings.TrimRight(base, "/"), strings.TrimRight(u.Redacted(), "/"), nil
}

func isBaseURL(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	return isHTTP && u.Host != "" && u.RawQuery == "" && u.Fragment == ""
}

// newPool tunes http.DefaultTransport for few hosts and many callers. secure may be nil.
func newPool(secure *tls.Config) http.RoundTripper {
	t, ok := http.DefaultTransport.(*http.Transport)
	switch {
	case ok:
		t = t.Clone()
	case secure == nil: // the program has replaced the default transport
		return http.DefaultTransport
	default: // explicit TLS settings win
		t = &http.Transport{
			Proxy: http.ProxyFromEnvironment, ForceAttemptHTTP2: true, TLSHandshakeTimeout: 10 * time.Second,
		}
	}
	if secure != nil {
		t.TLSClientConfig = secure
	}
	// Dialling must time out before the try does. Only then does the client know that nothing was sent.
	t.DialContext = (&net.Dialer{Timeout: time.Second, KeepAlive: 15 * time.Second}).DialContext
	t.MaxIdleConnsPerHost = 64
	t.IdleConnTimeout = 30 * time.Second // sooner than the nodes, which wait 2 minutes
	return t
}

// Take decides a request: it is charged if it is allowed.
func (c *Client) Take(ctx context.Context, r Request) (Decision, error) {
	if c.batcher != nil {
		return c.batcher.take(ctx, r)
	}
	return c.decide(ctx, "/v1/take", r)
}

// Refund returns tokens to a key, never above the burst. The decision is always Allowed.
func (c *Client) Refund(ctx context.Context, r Request) (Decision, error) {
	return c.decide(ctx, "/v1/refund", r)
}

// Charge takes tokens for work that is already done, even below zero. The decision is always Allowed.
func (c *Client) Charge(ctx context.Context, r Request) (Decision, error) {
	return c.decide(ctx, "/v1/charge", r)
}

func (c *Client) decide(ctx context.Context, path string, r Request) (Decision, error) {
	body, err := appendRequest(nil, &r)
	if err != nil {
		return Decision{}, err
	}
	a, err := c.do(ctx, c.chargingCall(ctx, path, body))
	if err != nil {
		return Decision{}, err
	}
	b, err := readDecision(a)
	if err != nil {
		return Decision{}, err
	}
	return b.decision(r.Key), nil
}

// All is the result of [Client.TakeAll] and [Client.ReserveAll].
type All struct {
	Allowed   bool       // all are allowed and charged; otherwise none is charged
	Violated  []string   // names of the limits known to refuse, each once
	Decisions []Decision // one for each request; Allowed if that request alone would have passed
}

// TakeAll decides several requests together: all are charged, or none.
func (c *Client) TakeAll(ctx context.Context, rs []Request) (All, error) {
	body, err := appendTakes(rs)
	if err != nil {
		return All{}, err
	}
	a, err := c.do(ctx, c.chargingCall(ctx, "/v1/take-all", body))
	if err != nil {
		return All{}, err
	}
	return readAll(a, rs)
}

// readAll decodes an answer that must be a decision about all of rs.
func readAll(a answer, rs []Request) (All, error) {
	const what = "a decision about all takes"
	var b struct {
		Allowed  bool
		Violated []string
		Results  []decisionBody
	}
	if err := a.read(what, &b); err != nil {
		return All{}, err
	}
	if len(b.Results) != len(rs) {
		return All{}, unexpected(a.addr, what, nil)
	}
	all := All{b.Allowed, b.Violated, make([]Decision, len(rs))}
	for i := range rs {
		if b.Results[i].Allowed == nil {
			return All{}, unexpected(a.addr, what, nil)
		}
		all.Decisions[i] = b.Results[i].decision(rs[i].Key)
	}
	return all, nil
}

type idempotencyKeyName struct{}

// WithIdempotencyKey returns a context whose take, take-all, refund, charge or reserve has an Idempotency-Key of 1 to
// 255 bytes. The call then counts once, even if you repeat it within a minute, from any process. Use the context for
// one call of each kind. Wait ignores the key.
//
// A take with a key is repeated after a lost answer. It waits for the key's owner and its backup, and has no fallback.
func WithIdempotencyKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, idempotencyKeyName{}, key)
}

// chargingCall returns a call that changes a key's tokens. It has the Idempotency-Key of ctx. Without one it gets a
// random key, unless retries are off. A take gets none, so that the node can decide it in its own memory.
func (c *Client) chargingCall(ctx context.Context, path string, body []byte) *call {
	k := &call{method: http.MethodPost, path: path, body: body, denies: true}
	k.idempotencyKey, _ = ctx.Value(idempotencyKeyName{}).(string)
	isTake := path == "/v1/take" || path == "/v1/take-all"
	if k.idempotencyKey == "" && !isTake && c.retry.Attempts > 1 {
		k.idempotencyKey = fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())
	}
	return k
}

// Response is a node's raw answer. It may be a denial.
type Response struct {
	Addr   string // the node that answered
	Status int
	Header http.Header
	Body   []byte
}

// Do makes any call of the API. path starts with a slash and may have a query. body is nil, JSON as []byte, or a value
// to marshal. Errors are as for the other methods.
//
// GET, HEAD, PUT and DELETE are always retried. Other methods are retried only if the last try changed nothing.
func (c *Client) Do(ctx context.Context, method, path string, body any) (Response, error) {
	k := &call{method: method, path: path, denies: true}
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPut, http.MethodDelete:
		k.safe = true
	}
	switch b := body.(type) {
	case nil:
	case []byte:
		k.body = b
	default:
		var err error
		if k.body, err = json.Marshal(body); err != nil {
			return Response{}, errorf("the body of %s %s: %w", method, path, err)
		}
	}
	a, err := c.do(ctx, k)
	if err != nil {
		return Response{}, err
	}
	return Response{Addr: a.addr, Status: a.status, Header: a.head, Body: a.body}, nil
}

// get makes a GET call and decodes its result.
func (c *Client) get(ctx context.Context, path, what string, into any) error {
	a, err := c.do(ctx, &call{method: http.MethodGet, path: path, safe: true})
	if err != nil {
		return err
	}
	return a.read(what, into)
}

// Ready returns nil if any of the nodes is ready for requests. It does not wait.
func (c *Client) Ready(ctx context.Context) error {
	k := &call{method: http.MethodGet, path: "/readyz", safe: true}
	var all []error
	for range c.addrs {
		at := int(c.at.Load())
		t := c.try(ctx, k, at)
		if t.outcome == done && t.err == nil {
			return nil
		}
		all = append(all, t.err)
		c.moveOn(at)
	}
	return errors.Join(all...)
}

// badField returns the ErrConfig of one field. The plain text omits the field, because a program has its own name
// for it.
func badField(field string, reason error) error {
	return errtext.With(fmt.Errorf("%w: %s: %w", ErrConfig, field, reason), reason.Error())
}
