package httpapi

import (
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/jatah-io/jatah/httpapi/internal/httpserver"
	"github.com/jatah-io/jatah/internal/lib/web"
)

// offersStream reports whether the caller of r could get a stream. A node that is cut off has none, because only the
// response to a POST can tell a client to try another node.
func (h *Handler) offersStream(r *http.Request) bool {
	return httpserver.OffersStreams(r) && !h.node.CutOff()
}

// stream serves batches without HTTP around each; see [web.StreamProtocol]. A problem of a whole batch ends the stream,
// and the caller learns the reason when it repeats the batch by POST.
func (h *Handler) stream(w http.ResponseWriter, r *http.Request) *problem {
	upgraded := h.offersStream(r) && httpserver.Upgrade(w, r, func(stream *httpserver.Stream) {
		seed, owns := h.node.Owned()
		hello, _ := json.Marshal(web.Placement{Seed: seed, Owns: owns}) // a number and a string cannot fail
		stream.Write(web.EndFrame(append(web.BeginFrame(nil), hello...)))
		h.serveFrames(stream, r)
	})
	if upgraded {
		return nil
	}
	return &problem{slug: "no-stream", status: http.StatusBadRequest,
		detail: "This connection cannot become a stream, which needs HTTP/1.1 without a proxy, and the headers " +
			"Connection: Upgrade and Upgrade: " + web.StreamProtocol + ". Use POST /v1/batch instead."}
}

// serveFrames returns when the stream must end. It admits each frame anew, because the token or its limits may have
// changed.
func (h *Handler) serveFrames(stream *httpserver.Stream, r *http.Request) {
	ctx := context.WithoutCancel(r.Context())                  // a timeout around the API is meant for one request
	r = r.WithContext(context.WithValue(ctx, tokenKey{}, nil)) // the token may lose its limits too
	unsent := &bufferedWriter{header: http.Header{}}
	for frame := stream.Next(); frame != nil; frame = stream.Next() {
		admitted, ok := h.admit(unsent, r, RoleTake)
		if !ok || h.node.CutOff() || !h.serveFrame(stream, admitted, frame) {
			return
		}
	}
}

// serveFrame is serveBatch for a frame. If it returns false, it has decided nothing.
func (h *Handler) serveFrame(stream *httpserver.Stream, r *http.Request, frame io.Reader) bool {
	s := h.batches.get()
	defer h.batches.put(s)
	s.out = web.BeginFrame(s.out)
	if s.read(r.Context(), frame) != nil || h.decideBatch(r, s, true) != nil {
		return false
	}
	stream.Write(web.EndFrame(s.out))
	return true
}
