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

// SetAccess replaces the access rules. It ends the dashboard streams of callers that have lost their access.
func (h *Handler) SetAccess(a Access) {
	if a.Tokens != nil && a.Tokens.set().HasScoped() {
		h.gate.scoped.Store(true) // before such a token can admit a request
	}
	h.gate.access.Store(&a)
	for recheck := range h.gate.watching.Range {
		(*recheck.(*func()))()
	}
}
