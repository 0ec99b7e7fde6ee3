package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/errtext"
)

// maxAnswer bounds an answer, in bytes. Batches of long keys have the largest answers.
const maxAnswer = 16 << 20

// idempotencyWindow is how long the client relies on an Idempotency-Key. Nodes keep it for a minute, and the last
// try needs some time. A later retry could be carried out twice.
const idempotencyWindow = 50 * time.Second

// call is one call of the API, however many tries it takes.
type call struct {
	method, path   string      // path with the query
	body           []byte      // nil: none
	header         http.Header // beside those of the client; may be nil
	idempotencyKey string      // "": none
	safe           bool        // the call may be repeated at any node
	denies         bool        // 429 or 503 may be a decision
	untilDeadline  bool        // the context's deadline bounds the tries, and Retry.Attempts does not
	already        error       // the error that a repeat of a successful try gets, if any
}

// answer is a response that was read.
type answer struct {
	addr   string
	status int
	head   http.Header
	body   []byte
}

// outcome says what has become of a try.
type outcome uint8

const (
	done    outcome = iota // a final result or error
	unsent                 // no node got the request; another may be asked at once
	refused                // the node did nothing; a later try may succeed
	unknown                // it may have been carried out
)

// try is one request and its outcome.
type try struct {
	outcome outcome
	at      int // index of the address
	answer  answer
	err     error         // nil if there is a result
	after   time.Duration // the response's Retry-After, or 0
}

// do makes a call.
func (c *Client) do(ctx context.Context, k *call) (answer, error) {
	t := c.withRetries(ctx, k, func(at int) try { return c.round(ctx, k, at) })
	return t.answer, t.err
}

// withRetries calls round until there is an answer or no try is left. round starts at the address at and may move on to
// others.
func (c *Client) withRetries(ctx context.Context, k *call, round func(at int) try) try {
	at := int(c.at.Load())
	begin := time.Now()
	lost := false   // an answer was lost
	unsure := false // the call may have been carried out, and only its Idempotency-Key makes a repeat safe
	fail := func(t try, err error) try {
		t.err = err
		if unsure {
			t.err = errtext.Errorf("%w: %w", ErrUncertain, err)
		}
		return t
	}
	for n := 0; ; n++ {
		t := round(at)
		at = t.at
		earlierTryWorked := lost && k.already != nil && errors.Is(t.err, k.already)
		if t.outcome == done && earlierTryWorked {
			t.err = nil
		}
		if t.outcome == done && t.err == nil {
			return t
		}
		lost = lost || t.outcome == unknown
		unsure = lost && !k.safe
		wasLastTry := n+1 >= c.retry.Attempts && !k.untilDeadline
		switch {
		case t.outcome == done:
			return fail(t, t.err)
		case ctx.Err() != nil:
			if !errors.Is(t.err, ctx.Err()) {
				t.err = errorf("%w; the last try: %w", ctx.Err(), t.err)
			}
			return fail(t, t.err)
		case !k.mayRepeat(t), wasLastTry:
			return fail(t, t.err)
		case t.after > c.retry.MaxRetryAfter:
			return fail(t, errtext.Errorf("%w for %v, which is longer than the client may wait: %w",
				ErrPaused, t.after, t.err))
		}
		if unsure && t.after > idempotencyWindow-time.Since(begin) {
			return fail(t, t.err)
		}
		if err := c.retry.pause(ctx, t.after, n, t.err); err != nil {
			return fail(t, err)
		}
		if unsure && time.Since(begin) > idempotencyWindow {
			return fail(t, t.err)
		}
		if k.safe || unsure {
			at = int(c.at.Load())
		}
	}
}

// mayRepeat reports whether another try after t cannot carry out the call twice.
func (k *call) mayRepeat(t try) bool {
	if k.safe || t.outcome != unknown {
		return true
	}
	return k.idempotencyKey != ""
}

// round tries the addresses in turn until one is reached.
func (c *Client) round(ctx context.Context, k *call, at int) (t try) {
	for range c.addrs {
		if err := ctx.Err(); err != nil { // net/http would not say that nothing was sent
			return try{outcome: unsent, at: at, err: errtext.In("client", err)}
		}
		t = c.try(ctx, k, at)
		if t.outcome == done || t.outcome == refused || errors.Is(ctx.Err(), context.Canceled) {
			return t
		}
		next := at
		unusable := t.answer.status == 0 || t.outcome == unsent
		repeatsElsewhere := t.outcome == unknown && k.idempotencyKey != ""
		if unusable || k.safe || repeatsElsewhere {
			next = c.moveOn(at) // later calls benefit, even if this one has no time left
		}
		if t.outcome == unknown || ctx.Err() != nil {
			return t
		}
		at = next
	}
	return t
}

// moveOn leaves an address that does not answer, and returns the next one.
func (c *Client) moveOn(at int) (next int) {
	next = (at + 1) % len(c.addrs)
	c.at.CompareAndSwap(int32(at), int32(next)) // fails if another call has moved on already
	return next
}

// try sends one request. It sends it again if the node rejected a token that has since been replaced.
func (c *Client) try(ctx context.Context, k *call, at int) try {
	if c.token == nil {
		return c.send(ctx, k, at, nil)
	}
	head := c.token.header()
	t := c.send(ctx, k, at, head)
	if t.answer.status == http.StatusUnauthorized && c.token.renewed(head) {
		t = c.send(ctx, k, at, c.token.header())
	}
	return t
}

// send sends one request. token is the value of Authorization, nil for none.
func (c *Client) send(ctx context.Context, k *call, at int, token []string) try {
	t := try{at: at, answer: answer{addr: c.shown[at]}}
	limited, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	var w connTrace
	var body io.Reader
	if k.body != nil {
		body = bytes.NewReader(k.body)
	}
	traced := httptrace.WithClientTrace(limited, w.trace())
	req, err := http.NewRequestWithContext(traced, k.method, c.addrs[at]+k.path, body)
	if err != nil {
		t.err = errtext.In("client", err)
		return t
	}
	maps.Copy(req.Header, c.header)
	maps.Copy(req.Header, k.header)
	if token != nil {
		req.Header["Authorization"] = token
	}
	if k.body != nil {
		req.Header["Content-Type"] = jsonType
	}
	if k.idempotencyKey != "" {
		req.Header["Idempotency-Key"] = []string{k.idempotencyKey}
	}
	resp, err := c.http.Do(req)
	if err != nil {
		t.outcome = w.outcomeOf(err)
		if limited.Err() != nil && ctx.Err() == nil { // the try's timeout, not the caller's deadline
			t.err = errorf("no answer from %s within %v", t.answer.addr, c.timeout)
		} else {
			t.err = noAnswer(t.answer.addr, err)
		}
		return t
	}
	defer resp.Body.Close()
	t.answer.status = resp.StatusCode
	t.answer.head = resp.Header
	t.answer.body, err = io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	switch {
	case err != nil:
		t.outcome = unknown
		t.err = errorf("the answer of %s was cut off: %w", t.answer.addr, err)
	case len(t.answer.body) > maxAnswer:
		t.err = errtext.Errorf("%w: the answer of %s is larger than 16 MiB", ErrAnswer, t.answer.addr)
	default:
		t.classify(k)
	}
	return t
}

var jsonType = []string{"application/json"}

// classify says what an answer means.
func (t *try) classify(k *call) {
	a := &t.answer
	if a.status/100 == 2 {
		return
	}
	// Fallback deny answers 503 while the owner is silent.
	denial := a.status == http.StatusTooManyRequests || a.status == http.StatusServiceUnavailable
	if denial && k.denies && isDecision(a.body) {
		return
	}
	p := problemOf(a.addr, a.status, a.head, a.body)
	t.err = p
	t.after = p.RetryAfter
	switch a.status {
	case http.StatusTooManyRequests: // from a proxy
		t.outcome = refused
	case http.StatusServiceUnavailable:
		switch {
		case p.noOwner() && k.idempotencyKey != "": // an owner keeps what it has counted, for the repeat
			t.outcome = unknown
		case p.Is(ErrNotReady), p.noOwner():
			t.outcome = unsent
		case p.Is(ErrUndecided):
			t.outcome = unknown
		default: // from a proxy that reaches no node
			t.outcome = refused
		}
	case http.StatusBadGateway, http.StatusGatewayTimeout:
		t.outcome = unknown
	}
}

// isDecision tells a denial from the 429 or 503 of a proxy.
func isDecision(body []byte) bool {
	return bytes.HasPrefix(bytes.TrimLeft(body, " \t\r\n"), []byte("{")) && bytes.Contains(body, []byte(`"allowed":`))
}

// connTrace sees whether a request got a connection.
type connTrace struct{ asked, got atomic.Bool }

func (w *connTrace) trace() *httptrace.ClientTrace {
	return &httptrace.ClientTrace{
		GetConn: func(string) { w.asked.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { w.got.Store(true) },
	}
}

// outcomeOf classifies an error of net/http. A custom transport may not report connections. Then only a dial error
// proves that nothing was sent.
func (w *connTrace) outcomeOf(err error) outcome {
	neededConnection := w.asked.Load() || isDialError(err)
	if neededConnection && !w.got.Load() {
		return unsent
	}
	// In TLS 1.3, a client learns of a rejected certificate at its first read. The server has not read the request
	// then.
	if rejectsCertificate(err) {
		return unsent
	}
	return unknown
}

func isDialError(err error) bool {
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return true
	}
	op, ok := errors.AsType[*net.OpError](err)
	if !ok {
		return false
	}
	return op.Op == "dial" || op.Op == "proxyconnect"
}

// certificateAlerts are the TLS alerts about a certificate (RFC 8446, section 6): bad, unsupported, revoked, expired,
// unknown, unknown authority, unobtainable, bad status, bad hash, and required.
var certificateAlerts = []uint64{42, 43, 44, 45, 46, 48, 111, 113, 114, 116}

// rejectsCertificate reports whether the server has sent an alert about the client's certificate.
func rejectsCertificate(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "remote error" {
		return false
	}
	alert := reflect.ValueOf(op.Err) // crypto/tls does not export the type, which is a number
	return alert.CanUint() && slices.Contains(certificateAlerts, alert.Uint())
}

// noAnswer removes the URL from an error of net/http, because the query may contain the key.
func noAnswer(addr string, err error) error {
	var u *url.Error
	if errors.As(err, &u) {
		err = u.Err
	}
	return errorf("no answer from %s: %w", addr, err)
}
