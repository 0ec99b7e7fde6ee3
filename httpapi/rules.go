package httpapi

import (
	"net/http"
	"slices"

	"github.com/jatah-io/jatah/middleware"
)

// ruleSets returns the rules of forward auth and those of the program's middleware.
func (h *Handler) ruleSets() []*middleware.RuleSet {
	all := []*middleware.RuleSet{h.RuleSet()}
	if h.cfg.RuleSets != nil {
		for _, set := range h.cfg.RuleSets() {
			if !slices.Contains(all, set) {
				all = append(all, set)
			}
		}
	}
	return slices.DeleteFunc(all, func(set *middleware.RuleSet) bool { return set == nil })
}

type ruleStatsBody struct {
	Rules []ruleBody `json:"rules"`
}

// ruleBody is [middleware.RuleStats] as JSON.
type ruleBody struct {
	Rule        string `json:"rule"`
	Admitted    uint64 `json:"admitted"`
	Denied      uint64 `json:"denied"`
	WouldDeny   uint64 `json:"would_deny"` // a rule in dry run would have denied them
	Unavailable uint64 `json:"unavailable"`
	BadRequests uint64 `json:"bad_requests"`
	Soft        uint64 `json:"soft"`
	Banned      uint64 `json:"banned"`
}

// ruleStats serves the counters of this node's rules.
func (h *Handler) ruleStats(*http.Request) (any, *problem) {
	all := []ruleBody{} // not nil: an empty list is [], not null
	for _, set := range h.ruleSets() {
		for _, s := range set.Stats() {
			all = append(all, ruleBody(s))
		}
	}
	return ruleStatsBody{all}, nil
}
