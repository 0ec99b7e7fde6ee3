package dashboard

import (
	"embed"
	"net/http"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/server/internal/webui"
)

//go:embed assets
var embedded embed.FS

// The paths that a Handler answers, as patterns of http.ServeMux.
const (
	Page    = "/{$}"                  // the page: no data
	Assets  = "/dashboard/"           // scripts and styles, by their names: no data
	Stream  = "/v1/dashboard/stream"  // frames as server-sent events: ?scope=node|cluster &find= &limit=
	History = "/v1/dashboard/history" // of one limit, or of all: ?scope= &limit=
)

// Handler serves the page and its data. Use [New]; it is safe for concurrent use.
type Handler struct {
	node    *jatah.Node
	sampler *sampler
	mux     *http.ServeMux
	slots   chan struct{}
}

// New makes the handler for a node and begins to sample its counters. Close it before the node.
//
// The handler answers GET and HEAD for [Page], [Assets], [Stream] and [History]. To show and change keys, the page also
// needs package httpapi at the same address.
func New(node *jatah.Node) *Handler {
	h := &Handler{node: node, sampler: newSampler(node), mux: http.NewServeMux(), slots: make(chan struct{}, maxStreams)}
	for name, file := range webui.Files(embedded) {
		path := Assets + name
		if name == "index.html" { // the page has one address
			path = Page
		}
		h.mux.Handle("GET "+path, file)
	}
	h.mux.HandleFunc("GET "+Stream, webui.Uncached(h.stream))
	h.mux.HandleFunc("GET "+History, webui.Uncached(h.history))
	h.mux.HandleFunc("/", notFound)
	return h
}

// Close ends all streams and the sampling. Open streams would delay a server's shutdown, so register it with
// srv.RegisterOnShutdown(h.Close). It is safe to call twice.
func (h *Handler) Close() { h.sampler.stop() }

// ServeHTTP answers one request.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.mux.ServeHTTP(w, r) }

func notFound(w http.ResponseWriter, _ *http.Request) {
	webui.WriteProblem(w, "unknown-path", http.StatusNotFound, "Page not found; the dashboard is at /.")
}
