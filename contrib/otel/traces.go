package jatahotel

import (
	"context"
	"errors"
	"time"
	"unicode/utf8"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/contrib/metrics"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/middleware"
)

// Config says how a [Tracer] makes spans. The zero value is ready.
type Config struct {
	// Provider makes the spans. Nil: the global one.
	Provider trace.TracerProvider
	// Key adds the attribute jatah.key to spans. It is off by default, because keys may be personal data or secrets.
	// A key that is not UTF-8 is quoted as in Go.
	Key bool
}

// Tracer makes a span of each decision. Create it with [NewTracer]. It is safe for concurrent use.
type Tracer struct {
	tracer trace.Tracer
	key    bool
}

// NewTracer makes a tracer.
func NewTracer(cfg Config) *Tracer {
	if cfg.Provider == nil {
		cfg.Provider = otel.GetTracerProvider()
	}
	return &Tracer{tracer: cfg.Provider.Tracer(scope), key: cfg.Key}
}

// Take is l.Take with a span "jatah take".
func (t *Tracer) Take(ctx context.Context, l *jatah.Limiter, key string, cost int64) jatah.Decision {
	ctx, span := t.tracer.Start(ctx, "jatah take")
	defer span.End()
	d := l.Take(ctx, key, cost)
	t.describe(span, l, key, cost, &d)
	return d
}

// Wait is l.Wait with a span "jatah wait", which lasts until the request is allowed or denied. The span has no event
// jatah.forward, because a wait may forward many requests.
func (t *Tracer) Wait(ctx context.Context, l *jatah.Limiter, key string, cost int64) jatah.Decision {
	ctx, span := t.tracer.Start(ctx, "jatah wait")
	defer span.End()
	d := l.Wait(ctx, key, cost)
	if span.IsRecording() {
		span.SetAttributes(t.attributes(nameOf(l), key, cost, &d)...)
		recordError(span, d.Err)
	}
	return d
}

// Acquire is l.Acquire with a span "jatah acquire".
func (t *Tracer) Acquire(ctx context.Context, l *jatah.Limiter, key string,
	ttl time.Duration) (*jatah.Permit, jatah.Decision) {
	ctx, span := t.tracer.Start(ctx, "jatah acquire")
	defer span.End()
	p, d := l.Acquire(ctx, key, ttl)
	t.describe(span, l, key, 1, &d)
	return p, d
}

// TakeAll is n.TakeAll with a span "jatah take-all", which has an event for each of the takes.
func (t *Tracer) TakeAll(ctx context.Context, n *jatah.Node, reqs []jatah.Request) jatah.Result {
	ctx, span := t.tracer.Start(ctx, "jatah take-all")
	defer span.End()
	r := n.TakeAll(ctx, reqs)
	if span.IsRecording() {
		takes := make([]httpapi.DecidedTake, len(r.Decisions))
		for i, d := range r.Decisions {
			req := reqs[i]
			takes[i] = httpapi.DecidedTake{Limit: nameOf(req.Limiter), Key: req.Key, Cost: req.Cost, Decision: d}
		}
		t.describeAll(span, takes)
		span.SetAttributes(attribute.Bool("jatah.allowed", r.OK))
		recordError(span, r.Err)
	}
	return r
}

// Decided makes a span "jatah CALL" for each call of the HTTP API. Put it into httpapi.Config.Decided. The span is a
// child of the span in the request's context.
func (t *Tracer) Decided(ctx context.Context, d *httpapi.Decided) {
	_, span := t.tracer.Start(ctx, "jatah "+d.Call, trace.WithTimestamp(d.Began))
	defer span.End()
	if !span.IsRecording() {
		return
	}
	t.describeAll(span, d.Takes)
}

// Verdict makes a span "jatah rule" for each decision of middleware, forward auth or gRPC. Put it into
// middleware.Config.Decided.
func (t *Tracer) Verdict(ctx context.Context, began time.Time, v *middleware.Verdict) {
	_, span := t.tracer.Start(ctx, "jatah rule", trace.WithTimestamp(began))
	defer span.End()
	if !span.IsRecording() {
		return
	}
	takes := make([]httpapi.DecidedTake, len(v.Takes))
	for i := range v.Takes {
		k := &v.Takes[i]
		takes[i] = httpapi.DecidedTake{Limit: k.Name, Key: k.Key, Cost: k.Cost, Decision: k.Decision}
	}
	t.describeAll(span, takes)
	span.SetAttributes(attribute.String("jatah.rule", v.Rule), attribute.Bool("jatah.allowed", v.OK))
	if v.Unavailable() {
		recordError(span, v.Err)
	}
}

func (t *Tracer) describe(span trace.Span, l *jatah.Limiter, key string, cost int64, d *jatah.Decision) {
	if span.IsRecording() {
		t.describeAll(span, []httpapi.DecidedTake{{Limit: nameOf(l), Key: key, Cost: cost, Decision: *d}})
	}
}

// nameOf returns the name of the limit. A request may lack its Limiter.
func nameOf(l *jatah.Limiter) string {
	if l == nil {
		return ""
	}
	return l.Name()
}

// maxEvents bounds the events of a span: a batch may have a thousand takes.
const maxEvents = 32

// describeAll records a single take as attributes, and several takes as one event each.
func (t *Tracer) describeAll(span trace.Span, takes []httpapi.DecidedTake) {
	if len(takes) == 1 {
		k := &takes[0]
		span.SetAttributes(t.attributes(k.Limit, k.Key, k.Cost, &k.Decision)...)
		addForwardEvent(span, &k.Decision)
		recordError(span, k.Decision.Err)
		return
	}
	allowed := 0
	for i := range takes {
		k := &takes[i]
		if k.Decision.OK {
			allowed++
		}
		if i < maxEvents {
			span.AddEvent("jatah.take", trace.WithAttributes(t.attributes(k.Limit, k.Key, k.Cost, &k.Decision)...))
		}
	}
	span.SetAttributes(attribute.Int("jatah.takes", len(takes)), attribute.Int("jatah.takes.allowed", allowed))
}

func (t *Tracer) attributes(limit, key string, cost int64, d *jatah.Decision) []attribute.KeyValue {
	all := []attribute.KeyValue{
		attribute.String("jatah.limit", metrics.ValidUTF8(limit)),
		attribute.Bool("jatah.allowed", d.OK),
		attribute.String("jatah.source", d.Source.String()),
		attribute.String("jatah.mode", d.Mode.String()),
		attribute.Int64("jatah.cost", cost),
		attribute.Int64("jatah.remaining", d.Remaining),
	}
	if d.DryRun {
		all = append(all, attribute.Bool("jatah.dry_run", true))
	}
	if !d.OK && d.RetryAfter != jatah.Never {
		all = append(all, attribute.Float64("jatah.retry_after", d.RetryAfter.Seconds()))
	}
	if t.key {
		all = append(all, attribute.String("jatah.key", metrics.ValidUTF8(key)))
	}
	return all
}

// addForwardEvent adds the event jatah.forward if the decision needed the key's owner.
func addForwardEvent(span trace.Span, d *jatah.Decision) {
	if d.Err != nil || d.Source == jatah.SourceLocal {
		return
	}
	outcome := "unanswered" // This includes an owner that was already unresponsive, so that nothing was sent.
	if d.Source == jatah.SourceOwner {
		outcome = "answered"
	}
	span.AddEvent("jatah.forward", trace.WithAttributes(attribute.String("jatah.forward.outcome", outcome)))
}

func recordError(span trace.Span, err error) {
	if err == nil {
		return
	}
	if text := err.Error(); !utf8.ValidString(text) {
		err = errors.New(metrics.ValidUTF8(text))
	}
	span.RecordError(err)
	span.SetStatus(codes.Error, err.Error())
}
