package httpapi

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/lib/chans"
)

// doctorTimeout bounds the wait for the members. They probe each other for a second, and a stream may take another.
const doctorTimeout = 4 * time.Second

// doctor checks the health and the connectivity of all members.
func (h *Handler) doctor(r *http.Request) (any, *problem) {
	found, err := h.doctors.join(r.Context(), h.node.Inspect().Doctor)
	if err != nil {
		return nil, h.problemOf(err, "")
	}
	return doctorOf(&found), nil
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

// join waits for the running round, or starts one.
func (rounds *doctorRounds) join(
	ctx context.Context, diagnose func(context.Context) (inspect.Diagnosis, error),
) (inspect.Diagnosis, error) {
	rounds.mu.Lock()
	round := rounds.running
	if round == nil {
		round = &doctorRound{done: make(chan struct{})}
		rounds.running = round
		go func() { // the round must outlive its first caller
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), doctorTimeout)
			defer cancel()
			round.found, round.err = diagnose(ctx)
			rounds.mu.Lock()
			rounds.running = nil
			rounds.mu.Unlock()
			close(round.done)
		}()
	}
	rounds.mu.Unlock()
	if !chans.Receive(ctx, round.done) {
		return inspect.Diagnosis{}, ctx.Err()
	}
	return round.found, round.err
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
