package middleware

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/web/fields"
	"github.com/jatah-io/jatah/internal/web/problems"
	"github.com/jatah-io/jatah/internal/web/refusals"
	"github.com/jatah-io/jatah/middleware/clientip"
)

// ErrConfig means that the configuration is wrong. The text says how to fix it.
var ErrConfig = errors.New("edge: bad configuration")

// Config says what an [Edge] does. The zero value limits nothing.
type Config struct {
	// Rules are tried in order, and the first match decides. Requests that match no rule are allowed.
	Rules []Rule
	// Account returns the authenticated account, or "" for an anonymous request. It is called concurrently, once for
	// each request. If it is nil, everybody is anonymous. See [AccountFromContext] and [AccountFromHeader].
	Account func(*Request) string
	// Client finds the client's address. The default trusts no proxy and uses the connection's address.
	Client *clientip.Resolver
	// Answer is the default for rules without their own Answer.
	Answer Answer
	// FailOpen admits a request that the node cannot decide, instead of answering 503. That happens if the node is
	// closing, its memory for keys is full, or a limit was removed.
	//
	// While no owner of a key answers, only the limit's Fallback decides. jatah.FallbackWait, jatah.FallbackDeny and a
	// node that is not ready always answer 503.
	FailOpen bool
	// MaxPenalties bounds the keys that are tracked for a [Pause]. Beyond that, the least important keys are forgotten.
	// The default is DefaultPenalties, and the minimum is 64. Each key needs a few hundred bytes plus its length.
	// Fewer keys are tracked if they have more than 128 bytes on average.
	MaxPenalties int
	// Before is the edge that this one replaces, as in a reload. Rules with the same name keep their pauses and
	// counters. MaxPenalties keeps its old value. It is optional.
	Before *Edge
	// Decided is an optional hook for tracing. It gets every verdict of a rule before the verdict takes effect. began
	// is the start of the decision. The hook runs concurrently, on each request's goroutine. It must not keep or change
	// the verdict.
	Decided func(ctx context.Context, began time.Time, v *Verdict)
	// LogRefusals logs refused keys, escaped and shortened. It writes at most one line a second for each limit.
	LogRefusals bool
	// Logger gets warnings. The default is slog.Default.
	Logger *slog.Logger
}

// Edge decides HTTP requests by rules. Use [New]. It is safe for concurrent use.
type Edge struct {
	node     *jatah.Node
	cfg      Config
	client   *clientip.Resolver
	rules    []*rule
	log      *slog.Logger
	refusals *refusals.Log // nil: refusals are not logged
	start    time.Time     // the epoch for times of penalties

	penalties *penalties
	measuring chan struct{} // semaphore for calls to candidates

	softHeaders []string // canonical names of all rules' soft headers
	drops       *drops   // nil: no rule drops
	flights     sync.Pool
	scratch     sync.Pool
	told        fields.Cache[fields.Fixed] // cached header values of limits
	noStore     []string                  // values of headers that all refusals share
	problem     []string
}

// New returns an edge. The node must have the rules' limits and must outlive the edge. Errors wrap ErrConfig.
func New(node *jatah.Node, cfg Config) (*Edge, error) {
	e := &Edge{node: node, cfg: cfg, client: cfg.Client, log: cfg.Logger, start: time.Now()}
	e.penalties, e.measuring = newPenalties(cfg.MaxPenalties), make(chan struct{}, maxMeasuring)
	before := map[string]*counters{}
	if b := cfg.Before; b != nil {
		for _, r := range b.rules {
			before[r.Name] = r.counts
		}
		e.penalties, e.start, e.cfg.Before = b.penalties, b.start, nil
	}
	if e.log == nil {
		e.log = slog.Default()
	}
	if cfg.LogRefusals {
		e.refusals = refusals.New(e.log, 0)
	}
	e.flights.New = func() any { return new(flight) }
	e.scratch.New = func() any { return new(scratch) }
	e.noStore, e.problem = []string{"no-store"}, []string{problems.ContentType}
	if e.client == nil {
		var err error
		if e.client, err = clientip.New(clientip.Config{Logger: e.log}); err != nil {
			return nil, err
		}
	}
	names := map[string]bool{}
	for i, r := range cfg.Rules {
		c, err := e.compile(i, r)
		if err != nil {
			return nil, err
		}
		if names[c.Name] {
			return nil, fmt.Errorf("%w: two rules are named %q: give each its own name", ErrConfig, c.Name)
		}
		names[c.Name] = true
		c.counts = before[c.Name]
		if c.counts == nil {
			c.counts = new(counters)
		}
		e.rules = append(e.rules, c)
	}
	return e, nil
}

// Decide finds the request's rule and takes its cost. It may wait like [jatah.Limiter.Take], once for all tokens and
// once for each permit. If a limit has a queue, Decide also waits for the request's turn. If the verdict is OK, call
// its Settle when the request is over. [Edge.Middleware] does all of this.
func (e *Edge) Decide(ctx context.Context, q *Request) *Verdict {
	v := new(Verdict)
	e.decide(ctx, v, q)
	return v
}

// decide is Decide with a verdict that the caller has allocated.
func (e *Edge) decide(ctx context.Context, v *Verdict, q *Request) {
	*v = Verdict{OK: true, edge: e, request: q}
	v.Violated = v.names[:0]
	v.match(e.rules)
	if v.rule == nil {
		return
	}
	var began time.Time
	if e.cfg.Decided != nil {
		began = time.Now()
	}
	v.decide(ctx)
	if v.rule.observed {
		v.began = time.Now()
	}
	v.rule.counts.note(v)
	if e.refusals != nil && !v.OK {
		v.log(e.refusals)
	}
	if v.OK {
		v.soften(ctx)
	}
	if e.cfg.Decided != nil {
		e.cfg.Decided(ctx, began, v)
	}
}

// decide takes permits first. A permit can always be returned, but tokens of an ended window cannot.
func (v *Verdict) decide(ctx context.Context) {
	ok := v.Err == nil && !v.paused() && v.price()
	for _, i := range v.rule.permits {
		ok = ok && v.acquire(ctx, i)
	}
	ok = ok && v.take(ctx) && v.awaitTurn(ctx)
	if ok {
		v.measureNow(true)
		return
	}
	v.giveBack(ctx)
	v.punish()
	v.measureNow(false)
	switch {
	case v.rule.DryRun:
		v.WouldRefuse = v.Err == nil && !v.Undecided()
	case v.Err != nil && v.edge.cfg.FailOpen && !errors.Is(v.Err, ErrRequest) && !errors.Is(v.Err, jatah.ErrUndecided):
	default:
		v.OK = false
	}
}

// price looks up the limits and computes the request's costs.
func (v *Verdict) price() bool {
	v.priced = true
	for i := range v.Takes {
		u, t := &v.rule.Uses[i], &v.Takes[i]
		l, ok := v.edge.node.Lookup(u.Limit)
		if !ok {
			v.Err = fmt.Errorf("%w: %q", jatah.ErrUnknownLimit, u.Limit)
			return false
		}
		t.limiter, t.Cost = l, 1
		if slices.Contains(v.rule.permits, i) {
			continue
		}
		if u.Plan != nil {
			t.ofPlan(u.Plan(v.request))
		}
		t.Cost, v.Err = v.request.price(u.Cost, t.limiter)
		if v.Err != nil {
			return false
		}
	}
	return true
}

// log records a refusal.
func (v *Verdict) log(to *refusals.Log) {
	for i := range v.Takes {
		if t := &v.Takes[i]; t.refused {
			to.Note(t.Name, t.Key, v.RetryAfter)
		}
	}
}

// ofPlan selects a plan, if the limit has it.
func (t *Taken) ofPlan(plan string) {
	if plan == "" {
		return
	}
	if l, err := t.limiter.Plan(plan); err == nil {
		t.limiter, t.Plan = l, plan
	}
}

// price returns the result of cost. Without one, it returns the cost that the limit lists for the path.
func (q *Request) price(cost Cost, l *jatah.Limiter) (int64, error) {
	if cost == nil {
		return q.listedCost(l)
	}
	tokens, err := cost(q)
	if err == nil && tokens < 0 {
		err = fmt.Errorf("%w: a cost of %d", ErrRequest, tokens)
	}
	return tokens, err
}

func (v *Verdict) take(ctx context.Context) bool {
	tokens := v.rule.tokens
	switch {
	case len(tokens) == 0:
		return true
	case len(tokens) == 1 && !v.Takes[tokens[0]].hasParent(): // under a parent, only a take-all gives receipts
		t := &v.Takes[tokens[0]]
		if v.rule.Uses[tokens[0]].Counts != nil { // the answer may undo the take
			_, t.Decision = t.limiter.Reserve(ctx, t.Key, t.Cost)
		} else {
			t.Decision = t.limiter.Take(ctx, t.Key, t.Cost)
		}
		return v.passed(t)
	}
	reqs := make([]jatah.Request, len(tokens))
	for n, i := range tokens {
		t := &v.Takes[i]
		reqs[n] = jatah.Request{Limit: t.Name, Key: t.Key, Cost: t.Cost, Plan: t.Plan,
			Refundable: v.rule.Uses[i].Counts != nil, SkipParents: v.rule.listsParents}
	}
	res := v.edge.node.TakeAll(ctx, reqs)
	for n, i := range tokens {
		v.Takes[i].Decision = res.Decisions[n]
		v.passed(&v.Takes[i])
		if res.OK && v.Takes[i].hasParent() {
			v.Takes[i].receipt = new(res.Receipt(n))
		}
	}
	if v.Err == nil {
		v.Err = res.Err
	}
	return res.OK
}

func (t *Taken) hasParent() bool { return t.terms().Parent != "" }

// awaitTurn holds a request back until its queues let it depart. A request whose context ends first is refused.
func (v *Verdict) awaitTurn(ctx context.Context) bool {
	var slowest *Taken
	for _, i := range v.rule.tokens {
		if t := &v.Takes[i]; t.Decision.Delay > v.waited && !v.rule.DryRun {
			slowest, v.waited = t, t.Decision.Delay
		}
	}
	if slowest == nil {
		return true
	}
	began := time.Now()
	select {
	case <-time.After(v.waited):
		return true
	case <-ctx.Done():
	}
	for _, i := range v.rule.tokens {
		v.Takes[i].commit(context.WithoutCancel(ctx), 0, time.Since(began))
	}
	slowest.Decision.OK, slowest.Decision.RetryAfter = false, v.waited
	return v.passed(slowest)
}

// passed reports whether a take was allowed. It records a refusal or an error in the verdict.
func (v *Verdict) passed(t *Taken) bool {
	switch d := &t.Decision; {
	case d.Err != nil:
		if !errors.Is(v.Err, jatah.ErrUndecided) { // FailOpen would let a later error pass
			v.Err = d.Err
		}
		return false
	case !d.OK:
		t.refused = true
		v.RetryAfter = max(v.RetryAfter, d.RetryAfter)
		v.Violated = append(v.Violated, t.Name)
	}
	return t.Decision.OK
}

// AccountFromHeader reads the account from a header, but only from a trusted proxy; see Config.Client. The proxy must
// set or remove the header in every request. A request with two such headers is anonymous, because the client wrote one
// of them.
func AccountFromHeader(name string) func(*Request) string {
	return func(q *Request) string {
		lines := q.Header.Values(name)
		if len(lines) != 1 || !q.FromProxy() {
			return ""
		}
		return lines[0]
	}
}

// AccountFromContext reads the account from the request's context. Your authentication must store it there as a string,
// before the edge runs.
func AccountFromContext(key any) func(*Request) string {
	return func(q *Request) string {
		account, _ := q.Context().Value(key).(string)
		return account
	}
}
