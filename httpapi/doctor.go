package httpapi

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/web/bodies"
)

// doctorTime bounds the wait for the members. They probe each other for a second, and a stream may take another.
const doctorTime = 4 * time.Second

// doctor checks the health and the connectivity of all members.
func (h *Handler) doctor(r *http.Request) (any, *problem) {
	if p := noQuery(r); p != nil {
		return nil, p
	}
	e := h.doctors.join(r.Context(), h.node.Inspect().Doctor)
	if e == nil {
		return nil, h.problemOf(r.Context().Err(), "")
	}
	if e.err != nil {
		return nil, h.problemOf(e.err, "")
	}
	return doctorOf(&e.found), nil
}

// doctorRounds lets concurrent callers share one round of doctor. Members would reject many rounds at once.
// The zero value is ready.
type doctorRounds struct {
	mu      sync.Mutex
	running *doctorRound // nil: none
}

type doctorRound struct {
	done  chan struct{}
	found inspect.Diagnosis // set when done is closed, as is err
	err   error
}

// join waits for the running round, or starts one. It returns nil if ctx ends first.
func (v *doctorRounds) join(
	ctx context.Context, diagnose func(context.Context) (inspect.Diagnosis, error),
) *doctorRound {
	v.mu.Lock()
	e := v.running
	if e == nil {
		e = &doctorRound{done: make(chan struct{})}
		v.running = e
		go func() { // the round must outlive its first caller
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), doctorTime)
			defer cancel()
			e.found, e.err = diagnose(ctx)
			v.mu.Lock()
			v.running = nil
			v.mu.Unlock()
			close(e.done)
		}()
	}
	v.mu.Unlock()
	select {
	case <-e.done:
		return e
	case <-ctx.Done():
		return nil
	}
}

func doctorOf(d *inspect.Diagnosis) bodies.Diagnosis {
	b := bodies.Diagnosis{Node: d.Node, Answered: append([]string{}, d.Answered...),
		Missing: append([]string{}, d.Missing...), Findings: make([]bodies.Finding, len(d.Findings))}
	for i, f := range d.Findings {
		b.Findings[i] = bodies.Finding{Check: f.Check, Level: "problem", Nodes: append([]string{}, f.Nodes...),
			Problem: f.Problem, Advice: f.Advice}
		if f.Note {
			b.Findings[i].Level = "note"
		}
	}
	return b
}
