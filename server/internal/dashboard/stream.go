package dashboard

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/server/internal/webui"
)

const (
	// maxStreams is how many pages can watch at once.
	maxStreams = 32
	// writeTimeout bounds the write of one event. A page that stops reading loses its stream.
	writeTimeout = 10 * time.Second
	// heartbeat keeps proxies from closing a quiet stream.
	heartbeat = 5 * time.Second
	// maxName bounds the length of a query value, in bytes.
	maxName = 128
)

// stream sends server-sent events: "history" first, then a "frame" each second, and "end" when the node stops.
func (h *Handler) stream(w http.ResponseWriter, r *http.Request) {
	v, invalid := readView(r, "scope", "find", "limit")
	if invalid != "" {
		webui.WriteProblem(w, "bad-query", http.StatusBadRequest, invalid)
		return
	}
	select {
	case h.slots <- struct{}{}:
		defer func() { <-h.slots }()
	default:
		w.Header().Set("Retry-After", "10")
		webui.WriteProblem(w, "too-many-streams", http.StatusServiceUnavailable, "There are "+strconv.Itoa(maxStreams)+
			" dashboards open at this node; close some, or use another node.")
		return
	}
	out := http.NewResponseController(w)
	// The server's read timeout must not end a stream.
	if err := out.SetReadDeadline(time.Time{}); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return
	}
	head := w.Header()
	head.Set("Content-Type", "text/event-stream; charset=utf-8")
	head.Set("X-Accel-Buffering", "no") // nginx would collect events
	w.WriteHeader(http.StatusOK)
	if r.Method == http.MethodHead {
		return
	}
	f, done := h.sampler.watch(v.scope)
	defer done()
	if err := send(out, w, "history", h.sampler.historyOf(r.Context(), f, "")); err != nil {
		return
	}
	h.follow(out, w, r, f, v)
}

// follow sends new frames until the page or the handler is closed.
func (h *Handler) follow(out *http.ResponseController, w http.ResponseWriter, r *http.Request, f *feed, v view) {
	quiet := time.Tick(heartbeat)
	var seen uint64
	var next <-chan struct{}
	sendFrame := func() error {
		next = f.wait() // before the frame, so that none is missed
		fr, ok := h.frame(f, v)
		if !ok {
			return nil
		}
		for _, e := range h.node.Inspect().Events(seen) {
			seen = e.Seq
			fr.Events = append(fr.Events, event{e.Seq, e.Time.UnixMilli(), e.Kind, e.Node, e.Text, e.Warn})
		}
		fr.SavesNothing = len(fr.Events) > 0 && (*core.Node)(h.node).Inspect().SavesNothing(r.Context())
		return send(out, w, "frame", fr)
	}
	for err := sendFrame(); err == nil; {
		select {
		case <-next:
			err = sendFrame()
		case <-quiet:
			err = write(out, w, []byte(": still here\n\n"))
		case <-r.Context().Done():
			return
		case <-h.sampler.ctx.Done():
			_ = send(out, w, "end", struct{}{}) // it ends either way
			return
		}
	}
}

func send(out *http.ResponseController, w http.ResponseWriter, name string, v any) error {
	data, err := json.Marshal(v) // on one line
	if err != nil {
		return err
	}
	return write(out, w, fmt.Appendf(nil, "event: %s\ndata: %s\n\n", name, data))
}

func write(out *http.ResponseController, w http.ResponseWriter, b []byte) error {
	if err := out.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	if _, err := w.Write(b); err != nil {
		return err
	}
	return out.Flush()
}

// history answers with the last minutes of one limit, or of all.
func (h *Handler) history(w http.ResponseWriter, r *http.Request) {
	v, invalid := readView(r, "scope", "limit")
	if invalid != "" {
		webui.WriteProblem(w, "bad-query", http.StatusBadRequest, invalid)
		return
	}
	f, done := h.sampler.watch(v.scope)
	defer done()
	w.Header().Set("Content-Type", "application/json")
	past := h.sampler.historyOf(r.Context(), f, v.limit)
	_ = json.NewEncoder(w).Encode(past) // An error means that the client is gone.
}

// readView parses the query. invalid describes a validation error, or is empty.
func readView(r *http.Request, may ...string) (v view, invalid string) {
	query := r.URL.Query()
	for name, values := range query {
		switch {
		case !slices.Contains(may, name) || len(values) != 1:
			return v, "The query allows only these parameters, each once: " + strings.Join(may, ", ") + "."
		case len(values[0]) > maxName:
			return v, name + " is longer than the name of any limit."
		}
	}
	v.scope = cmp.Or(query.Get("scope"), scopeNode)
	if v.scope != scopeNode && v.scope != scopeCluster {
		return v, "scope must be node or cluster."
	}
	v.find = strings.ToLower(query.Get("find"))
	v.limit = query.Get("limit")
	return v, ""
}
