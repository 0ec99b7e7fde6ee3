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
		stop := h.gate.watch(&recheck)
		defer stop()
		recheck() // access may have changed since the request was admitted
		serve(w, r.WithContext(ctx))
	}
}

// watch calls recheck after each change of the access rules, until stop is called.
func (g *gatekeeper) watch(recheck *func()) (stop func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.watching == nil {
		g.watching = make(map[*func()]struct{})
	}
	g.watching[recheck] = struct{}{}
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.watching, recheck)
	}
}

// set replaces the access rules.
func (g *gatekeeper) set(a Access) {
	if a.Tokens != nil && a.Tokens.set().HasScoped() {
		g.scoped.Store(true) // before such a token can admit a request
	}
	g.access.Store(&a)
	g.mu.Lock()
	defer g.mu.Unlock()
	for recheck := range g.watching {
		(*recheck)()
	}
}
