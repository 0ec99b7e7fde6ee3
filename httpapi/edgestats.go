package httpapi

import (
	"net/http"
	"slices"

	"github.com/jatah-io/jatah/middleware"
)

// edges returns the rules of forward auth and those of the program's middleware.
func (h *Handler) edges() []*middleware.RuleSet {
	all := []*middleware.RuleSet{h.edge.Load()}
	if h.cfg.Edges != nil {
		for _, e := range h.cfg.Edges() {
			if !slices.Contains(all, e) {
				all = append(all, e)
			}
		}
	}
	return slices.DeleteFunc(all, func(e *middleware.RuleSet) bool { return e == nil })
}

type edgeBody struct {
	Rules []ruleBody `json:"rules"`
}

type ruleBody struct {
	Rule        string `json:"rule"`
	Admitted    uint64 `json:"admitted"`
	Refused     uint64 `json:"refused"`
	WouldRefuse uint64 `json:"would_refuse"` // admitted in dry run only
	Undecided   uint64 `json:"undecided"`
	BadRequests uint64 `json:"bad_requests"`
	Soft        uint64 `json:"soft"`
	Banned      uint64 `json:"banned"`
}

// edgeStats serves the counters of this node's rules.
func (h *Handler) edgeStats(w http.ResponseWriter, r *http.Request) {
	if _, p := readQuery(r); p != nil {
		writeProblem(w, p)
		return
	}
	b := edgeBody{Rules: []ruleBody{}} // not nil: an empty list is [], not null
	for _, e := range h.edges() {
		for _, s := range e.Stats() {
			b.Rules = append(b.Rules, ruleBody{
				Rule: s.Rule, Admitted: s.Admitted, Refused: s.Denied, WouldRefuse: s.WouldDeny,
				Undecided:   s.Unavailable,
				BadRequests: s.BadRequests, Soft: s.Soft, Banned: s.Banned,
			})
		}
	}
	writeJSON(w, b)
}
