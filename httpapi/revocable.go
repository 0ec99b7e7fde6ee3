package httpapi

import (
	"context"
	"net/http"
)

// revocable wraps a long-running handler. Its context ends when the caller loses access.
func (h *Handler) revocable(need Role, serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		recheck := func() {
			if _, p := h.gate.check(r, need); p != nil {
				cancel()
			}
		}
		h.gate.watching.Store(&recheck, nil)
		defer h.gate.watching.Delete(&recheck)
		recheck() // access may have changed since the request was admitted
		serve(w, r.WithContext(ctx))
	}
}

// set replaces the access rules.
func (g *gatekeeper) set(a Access) {
	if a.Tokens != nil && a.Tokens.set().HasScoped() {
		g.scoped.Store(true) // before such a token can admit a request
	}
	g.access.Store(&a)
	for recheck := range g.watching.Range {
		(*recheck.(*func()))()
	}
}
