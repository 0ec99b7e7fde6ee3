package daemon

import (
	"net/http"
	"sync/atomic"

	"github.com/jatah-io/jatah/server/internal/webui"
)

// gate answers for the API while the node joins or leaves. /healthz returns 200 from the start. /readyz returns 503
// while the node should get no requests. The zero value is a joining node.
type gate struct {
	api     atomic.Pointer[http.Handler]
	leaving atomic.Bool
}

// open lets requests through to the API.
func (g *gate) open(api http.Handler) { g.api.Store(&api) }

// leave makes /readyz say 503; other requests are still decided.
func (g *gate) leave() { g.leaving.Store(true) }

func (g *gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	api := g.api.Load()
	switch {
	case g.leaving.Load() && r.URL.Path == "/readyz":
		notReady(w, "This node is leaving the cluster.")
	case api != nil:
		(*api).ServeHTTP(w, r)
	case r.URL.Path == "/healthz":
		w.Header().Set("Content-Type", "application/json")
		w.Write([]byte(`{"status":"ok"}` + "\n"))
	default:
		notReady(w, "This node is joining the cluster.")
	}
}

// notReady answers with the problem that the API gives when it is not ready.
func notReady(w http.ResponseWriter, detail string) {
	w.Header().Set("Retry-After", "1")
	webui.WriteProblem(w, "not-ready", http.StatusServiceUnavailable, detail)
}
