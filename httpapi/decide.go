package httpapi

import (
	"bytes"
	"context"
	"hash/maphash"
	"net/http"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
)

// decider decides the request in s.in, and writes the answer's body to s.out. A denial has the status deny.
type decider func(ctx context.Context, s *scratch, deny int) (answer, *problem)

// decision serves take, refund and charge, which differ in the operation only.
func (h *Handler) decision(call string) http.HandlerFunc {
	return h.answering(func(ctx context.Context, s *scratch, deny int) (answer, *problem) {
		return h.decide(ctx, call, s, deny)
	})
}

// answering serves a call that charges, and so may be repeated with an Idempotency-Key.
func (h *Handler) answering(decide decider) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s := h.singles.borrow()
		defer h.singles.giveBack(s)
		a, p := h.answerTo(r, decide, s)
		if p != nil {
			refuse(w, r, p)
			return
		}
		h.write(w, a)
	}
}

// answerTo checks all of a request before it decides, so that a problem has charged nothing.
func (h *Handler) answerTo(r *http.Request, decide decider, s *scratch) (a answer, p *problem) {
	deny, p := denyStatus(r)
	if p != nil {
		return a, p
	}
	if p = checkType(r.Header); p != nil {
		return a, p
	}
	key, repeatable, p := repeatKey(r.Header)
	if p != nil {
		return a, p
	}
	if p = readBody(r, s); p != nil {
		return a, p
	}
	if repeatable {
		return h.decideOnce(r, key, decide, s, deny)
	}
	return decide(r.Context(), s, deny)
}

// decide makes the decision that s.in asks for. The answer's body is s.out.
func (h *Handler) decide(ctx context.Context, call string, s *scratch, deny int) (a answer, p *problem) {
	of := takeShape
	if call == "refund" {
		of = refundShape
	}
	t, p := decodeTake(s.in, of)
	if p != nil {
		return a, p
	}
	limiter, p := h.limiterOf(ctx, &t)
	if p != nil {
		return a, p
	}
	var d jatah.Decision
	began := h.now()
	switch call {
	case "take":
		d = limiter.Take(ctx, t.key, t.cost)
	case "charge":
		d = limiter.Charge(ctx, t.key, t.cost)
	case "refund":
		taken := jatah.Decision{ResetAfter: t.resetAfter, Delay: t.delay}
		d = limiter.Settle(ctx, jatah.Receipt{Key: t.key, Cost: t.cost, Decision: taken}, 0, t.ago)
	}
	if h.cfg.Decided != nil {
		h.reportDecided(ctx, call, began, DecidedTake{limiter.LimitFor(t.key).Name, t.key, t.cost, d})
	}
	if d.Err != nil {
		return a, h.problemOf(d.Err, string(t.limit))
	}
	f := h.textOf(limiter, t.key)
	s.out = append(appendDecision(s.out[:0], f, &d, t.echo, t.cost), '\n')
	h.cfg.decisionHeads(&s.heads, f, &d, len(s.out), time.Now)
	a = answer{status: http.StatusOK, head: s.heads.Values(), body: s.out}
	if !d.OK {
		a.status = denialStatus(deny, &d)
		h.logRefusedKey(f, t.key, &d)
	}
	return a, nil
}

// logRefusedKey logs a denial if Config.LogRefusals is set.
func (h *Handler) logRefusedKey(limit *limitText, key string, d *jatah.Decision) {
	if limit.inline {
		h.refused.NoteInline(limit.Name, key, d.RetryAfter)
		return
	}
	h.refused.Note(limit.Name, key, d.RetryAfter)
}

// denialStatus returns the status of a denial. If all denials come from fallback deny, 429 becomes 503, because nobody
// has used too much. Another deny_status stays as it is.
func denialStatus(deny int, ds ...*jatah.Decision) int {
	byFallback := false
	for _, d := range ds {
		if d.OK {
			continue
		}
		if d.Source != jatah.SourceDeny {
			return deny
		}
		byFallback = true
	}
	if byFallback && deny == http.StatusTooManyRequests {
		return http.StatusServiceUnavailable
	}
	return deny
}

// decideOnce decides the first request with an Idempotency-Key, and gives the same answer to its repeats. It does not
// remember problems, so a repeat after a problem is decided again.
func (h *Handler) decideOnce(r *http.Request, key string, decide decider, s *scratch, deny int) (answer, *problem) {
	id := repeatID{path: strings.Clone(r.URL.Path), key: key} // the path is a view of a request line of any length
	if token := tokenOf(r.Context()); token != nil {
		id.token = token.Name
	}
	digest := h.fingerprint(r.URL.RawQuery, s.in)
	for {
		e, action := h.repeats.begin(time.Since(h.start), id, digest)
		switch action {
		case lead:
			return h.lead(r, e, decide, s, deny)
		case conflict:
			return answer{}, &problem{
				slug: "idempotency-key-reused", status: http.StatusUnprocessableEntity, field: "Idempotency-Key",
				detail: "This Idempotency-Key was used within the last minute with another body or query; " +
					"use a new key for a new request.",
			}
		case crowded:
			return answer{}, undecided(
				"Too many requests with an Idempotency-Key are in flight; try again, or leave the header out.")
		}
		select {
		case <-e.done:
			if e.answer != nil {
				return *e.answer, nil
			}
		case <-r.Context().Done():
			return answer{}, h.problemOf(context.Cause(r.Context()), "")
		}
	}
}

// lead decides for all requests with the same key.
func (h *Handler) lead(r *http.Request, e *repeat, decide decider, s *scratch, deny int) (a answer, p *problem) {
	var kept *answer
	defer func() { // runs after a panic too, or the repeats would wait for ever
		h.repeats.finish(time.Since(h.start), e, kept)
		h.logEvictions()
	}()
	// A client that hangs up is likely to repeat. So finish the decision and remember it. The limiter bounds the time.
	a, p = decide(context.WithoutCancel(r.Context()), s, deny)
	if p == nil {
		kept = &answer{status: a.status, head: a.head, body: bytes.Clone(a.body)}
	}
	return a, p
}

// logEvictions warns if answers were forgotten before their time.
func (h *Handler) logEvictions() {
	if h.repeats.evicted.Load() == 0 {
		return
	}
	h.evictionLog.Do(func() {
		answers := h.repeats.evicted.Swap(0)
		h.cfg.Logger.Warn("stored answers were forgotten in less than a minute; "+
			"raise the bounds for idempotency keys", "answers", answers)
	})
}

// fingerprint tells requests apart; the seed is random, so nobody can make two alike.
func (h *Handler) fingerprint(query string, body []byte) uint64 {
	var m maphash.Hash
	m.SetSeed(h.seed)
	m.WriteString(query)
	m.WriteByte(0) // not in a query: it would be escaped
	m.Write(body)
	return m.Sum64()
}

// write sends an answer. Its header values are shared with the header map,
// which no handler changes in place.
func (h *Handler) write(w http.ResponseWriter, a answer) {
	head := w.Header()
	head["Content-Type"] = h.json
	a.head.Put(head, h.cfg.fields())
	if a.status == http.StatusNoContent || a.status == http.StatusResetContent {
		// These values of deny_status allow no body.
		delete(head, "Content-Type")
		delete(head, "Content-Length")
		w.WriteHeader(a.status)
		return
	}
	w.WriteHeader(a.status)
	w.Write(a.body)
}

// refuse writes a problem. If there is no room for the body, it closes the connection instead of reading the rest.
func refuse(w http.ResponseWriter, r *http.Request, p *problem) {
	noRoom := p.status == http.StatusRequestEntityTooLarge || p.slug == "overloaded"
	if noRoom && r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close")
	}
	writeProblem(w, p)
}

// limiterOf finds the limit of a take under its plan and amounts, and the cost of its route.
func (h *Handler) limiterOf(ctx context.Context, t *take) (*jatah.Limiter, *problem) {
	if p := h.outOfScope(ctx, t.limit); p != nil {
		return nil, p
	}
	l, ok := h.node.Lookup(string(t.limit))
	if !ok {
		return nil, h.unknownLimitForCaller(ctx, string(t.limit))
	}
	if t.route != nil {
		t.cost = l.Cost(string(t.route))
	}
	if len(t.plan) > 0 {
		var p *problem
		if l, p = underPlan(l, string(t.plan)); p != nil {
			return nil, p
		}
	}
	l, err := l.With(t.amounts)
	if err != nil {
		return nil, amountsProblem(err, &t.amounts, badField)
	}
	return l, nil
}
