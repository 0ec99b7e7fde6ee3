package httpapi

import (
	"net/http"
	"time"

	"github.com/jatah-io/jatah/core/inspector"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
)

// doctorTimeout bounds the wait for the members. They probe each other for a second, and a stream may take another.
const doctorTimeout = 4 * time.Second

// doctor checks the health and the connectivity of all members.
func (h *Handler) doctor(r *http.Request) (any, *problem) {
	found, err := h.doctors.Do(r.Context(), inspector.IsRunning, doctorTimeout, h.node.Inspect().Doctor)
	if err != nil {
		return nil, h.problemOf(err, "")
	}
	return doctorOf(&found), nil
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
