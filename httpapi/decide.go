package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/web/fields"
)

// answer is a whole response to a decision. body may belong to a pool.
type answer struct {
	status int
	head   *fields.Values
	body   []byte
}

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
	key, p := repeatKey(r.Header)
	if p != nil {
		return a, p
	}
	if p = readBody(r, s); p != nil {
		return a, p
	}
	ctx, scope := r.Context(), ""
	if key != "" {
		ctx = context.WithoutCancel(ctx) // a client that hangs up is likely to repeat. The limiter bounds the time.
		if token := tokenOf(ctx); token != nil {
			scope = token.Name
		}
	}
	s.once = h.node.Idempotent(scope, key)
	return decide(ctx, s, deny)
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
	var d hybrid.Decision
	began := h.now()
	switch call {
	case "take":
		d = s.once.Take(ctx, limiter, t.key, t.cost)
	case "charge":
		d = s.once.Charge(ctx, limiter, t.key, t.cost)
	case "refund":
		taken := hybrid.Decision{ResetAfter: t.resetAfter, Delay: t.delay}
		d = s.once.Settle(ctx, limiter, node.Receipt{Key: t.key, Cost: t.cost, Decision: taken}, 0, t.ago)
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
func (h *Handler) logRefusedKey(limit *limitText, key string, d *hybrid.Decision) {
	if limit.inline {
		h.refused.NoteInline(limit.Name, key, d.RetryAfter)
		return
	}
	h.refused.Note(limit.Name, key, d.RetryAfter)
}

// denialStatus returns the status of a denial. If all denials come from fallback deny, 429 becomes 503, because nobody
// has used too much. Another deny_status stays as it is.
func denialStatus(deny int, ds ...*hybrid.Decision) int {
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

// maxRepeatKey bounds an Idempotency-Key, in bytes.
const maxRepeatKey = 255

// repeatKey returns the Idempotency-Key of a request, or "" if it has none.
func repeatKey(head http.Header) (string, *problem) {
	keys := head["Idempotency-Key"]
	if len(keys) == 0 {
		return "", nil
	}
	if len(keys) > 1 || keys[0] == "" || len(keys[0]) > maxRepeatKey {
		p := badField("Idempotency-Key",
			"Idempotency-Key must appear once and have 1 to %d bytes; use a random UUID for each request.",
			maxRepeatKey)
		p.slug = "bad-idempotency-key"
		return "", p
	}
	return keys[0], nil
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
func (h *Handler) limiterOf(ctx context.Context, t *take) (*node.Limiter, *problem) {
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
		plan, p := underPlan(l, string(t.plan))
		if p != nil {
			return nil, p
		}
		l = plan
	}
	l, err := l.With(t.amounts)
	if err != nil {
		return nil, amountsProblem(err, &t.amounts, badField)
	}
	return l, nil
}
