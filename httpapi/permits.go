package httpapi

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/internal/lib/web"
)

// readPermit reads a request about permits, and finds its limit under its plan.
func (h *Handler) readPermit(r *http.Request, s *scratch, of *shape) (b take, l *core.Limiter, p *problem) {
	if p = readBody(r, s); p != nil {
		return b, nil, p
	}
	if b, p = decodeTake(s.in, of); p != nil {
		return b, nil, p
	}
	l, p = h.limiterOf(r.Context(), &b)
	return b, l, p
}

// acquire takes a permit, or renews the one that is named.
func (h *Handler) acquire(w http.ResponseWriter, r *http.Request) *problem {
	s := h.singles.get()
	defer h.singles.put(s)
	deny, p := denyStatus(r)
	if p != nil {
		return p
	}
	if p = noIdempotencyKey(r); p != nil {
		return p
	}
	b, l, p := h.readPermit(r, s, acquireShape)
	if p != nil {
		return p
	}
	if b.permit != "" {
		return h.renew(w, r, l, &b)
	}
	began := h.now()
	permit, d := l.AcquireDetached(r.Context(), b.key, b.ttl)
	if h.cfg.Decided != nil {
		h.reportDecided(r.Context(), "acquire", began, DecidedTake{l.LimitFor(b.key).Name, b.key, 1, jatah.Decision(d)})
	}
	if d.Err != nil {
		return h.problemOf(d.Err, string(b.limit))
	}
	if r.Context().Err() != nil { // the client is gone, so the permit would stay held until it expires
		_ = permit.Release(r.Context())
		return unavailable("The request was canceled or timed out before it was answered.")
	}
	limit := h.textOf(l, b.key)
	s.out = appendDecision(s.out[:0], limit, &d, b.echo, 1)
	resp := response{status: denialStatus(deny, &d)}
	if d.OK {
		resp.status = http.StatusOK
		unclosed := s.out[:len(s.out)-1] // without the brace that ends the decision
		s.out = appendPermit(unclosed, permit.ID(), cmp.Or(b.ttl, limit.TTL))
	}
	s.out = append(s.out, '\n')
	h.cfg.decisionHeaders(&s.heads, limit, &d, len(s.out), time.Now)
	resp.head = s.heads.Values()
	resp.body = s.out
	h.write(w, resp)
	return nil
}

// appendPermit appends a permit and closes the object. It rounds the time down, so the permit lives at least that long.
func appendPermit(b []byte, id string, left time.Duration) []byte {
	b = append(b, `,"permit":`...)
	b = web.AppendJSONString(b, id)
	b = append(b, `,"expires_in_ms":`...)
	b = strconv.AppendInt(b, left.Milliseconds(), 10)
	return append(b, '}')
}

func (h *Handler) renew(w http.ResponseWriter, r *http.Request, l *core.Limiter, b *take) *problem {
	left, err := l.Renew(r.Context(), b.key, b.permit, b.ttl)
	if err != nil {
		return h.permitProblem(err, string(b.limit))
	}
	body := append([]byte(`{"limit":`), web.AppendJSONString(nil, string(b.limit))...)
	body = appendEcho(append(body, `,"key":`...), b.echo)
	h.writeBody(w, append(appendPermit(body, b.permit, left), '\n'))
	return nil
}

// release gives a permit back.
func (h *Handler) release(w http.ResponseWriter, r *http.Request) *problem {
	s := h.singles.get()
	defer h.singles.put(s)
	if p := noQuery(r); p != nil {
		return p
	}
	b, l, p := h.readPermit(r, s, releaseShape)
	if p == nil && b.permit == "" {
		p = badField("permit", "permit is missing; send the one returned by /v1/acquire.")
	}
	if p != nil {
		return p
	}
	if err := l.Release(r.Context(), b.key, b.permit); err != nil {
		return h.permitProblem(err, string(b.limit))
	}
	h.writeBody(w, []byte("{\"released\":true}\n"))
	return nil
}

// permitProblem is problemOf for a renewal or a release.
func (h *Handler) permitProblem(err error, limit string) *problem {
	p := h.problemOf(err, limit)
	if p.slug == "unavailable" {
		p.detail = "The owner of the key did not answer; try again."
	}
	return p
}

func (h *Handler) writeBody(w http.ResponseWriter, body []byte) {
	w.Header()["Content-Type"] = h.json
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body)
}
