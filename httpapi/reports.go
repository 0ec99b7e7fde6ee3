package httpapi

import (
	"bytes"
	"net/http"
)

// maxConcurrentReports is how many answers of one kind a node builds at once.
const maxConcurrentReports = 2

// limitConcurrency wraps a call whose response grows with the node's limits or keys, not with the request. Its memory
// cannot be reserved in advance, so only a few such calls run at once. The response is buffered, so that a client that
// reads slowly does not keep one of those slots.
func limitConcurrency(serve http.HandlerFunc) http.HandlerFunc {
	building := make(chan struct{}, maxConcurrentReports)
	build := func(w *bufferedWriter, r *http.Request) *problem {
		select {
		case building <- struct{}{}:
			defer func() { <-building }()
		case <-r.Context().Done():
			return overloaded()
		}
		serve(w, r)
		return reserve(r.Context(), w.body.Cap())
	}
	return func(w http.ResponseWriter, r *http.Request) {
		resp := bufferedWriter{header: w.Header(), status: http.StatusOK}
		if p := build(&resp, r); p != nil {
			clear(w.Header())
			reject(w, r, p)
			return
		}
		w.WriteHeader(resp.status)
		w.Write(resp.body.Bytes())
	}
}

// dashboardData serves the data of the dashboard. Its streams have their own bound.
func (h *Handler) dashboardData(page http.Handler) http.HandlerFunc {
	history := limitConcurrency(page.ServeHTTP)
	return func(w http.ResponseWriter, r *http.Request) {
		switch r.PathValue("data") {
		case "history":
			history(w, r)
		case "access":
			h.describeAccess(w, r)
		default:
			page.ServeHTTP(w, r)
		}
	}
}

// bufferedWriter keeps a response in memory.
type bufferedWriter struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (w *bufferedWriter) Header() http.Header         { return w.header }
func (w *bufferedWriter) WriteHeader(status int)      { w.status = status }
func (w *bufferedWriter) Write(b []byte) (int, error) { return w.body.Write(b) }
