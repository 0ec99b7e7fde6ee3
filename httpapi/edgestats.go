package httpapi

import (
	"math"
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
	Rules      []ruleBody      `json:"rules"`
	Candidates []candidateBody `json:"candidates"`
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
	Dropped     uint64 `json:"dropped"`
}

type candidateBody struct {
	Rule           string  `json:"rule"`
	Limit          string  `json:"limit"`
	Candidate      string  `json:"candidate"`
	Requests       uint64  `json:"requests"`
	Refused        uint64  `json:"refused"` // by the candidate, if it had decided
	RefusedPercent float64 `json:"refused_percent"`
	Live           uint64  `json:"refused_live"`
	LivePercent    float64 `json:"refused_live_percent"`
	Missed         uint64  `json:"missed"`
}

// edgeStats serves the counters of this node's rules and candidates.
func (h *Handler) edgeStats(w http.ResponseWriter, r *http.Request) {
	if _, p := readQuery(r); p != nil {
		writeProblem(w, p)
		return
	}
	b := edgeBody{Rules: []ruleBody{}, Candidates: []candidateBody{}} // not nil: an empty list is [], not null
	for _, e := range h.edges() {
		for _, s := range e.Stats() {
			b.Rules = append(b.Rules, ruleBody{
				Rule: s.Rule, Admitted: s.Admitted, Refused: s.Denied, WouldRefuse: s.WouldDeny,
				Undecided:   s.Unavailable,
				BadRequests: s.BadRequests, Soft: s.Soft, Banned: s.Banned, Dropped: s.Dropped,
			})
		}
		for _, c := range e.Candidates() {
			one := candidateBody{
				Rule: c.Rule, Limit: c.Limit, Candidate: c.Candidate, Requests: c.Requests, Refused: c.Denied,
				Live: c.DeniedLive, Missed: c.Missed,
			}
			refused, live := c.Percent()
			one.RefusedPercent = hundredths(refused)
			one.LivePercent = hundredths(live)
			b.Candidates = append(b.Candidates, one)
		}
	}
	writeJSON(w, b)
}

func hundredths(f float64) float64 { return math.Round(100*f) / 100 }
