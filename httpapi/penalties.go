package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/fanout"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/middleware"
)

const (
	penaltiesTopic = "httpapi.penalties" // of the questions to other nodes
	penaltiesTime  = time.Second         // the wait for their answers
	penaltiesN     = 100                 // the default of n
	maxPenalties   = 500                 // what a node answers fits into fanout.MaxResponse then
)

// penaltyQuestion asks all nodes to list their penalties, or to lift one. A Key narrows the list.
type penaltyQuestion struct {
	Lift bool   `json:"lift,omitempty"`
	Rule string `json:"rule"`
	Key  []byte `json:"key,omitempty"` // any bytes, unlike a string in JSON
	N    int    `json:"n,omitempty"`
}

type penaltyAnswer struct {
	Lifted    bool          `json:"lifted,omitempty"`
	Penalties []penaltyItem `json:"penalties,omitempty"`
}

type penaltyItem struct {
	Rule     string        `json:"rule"`
	Key      []byte        `json:"key"`
	Left     time.Duration `json:"left"`
	Level    int           `json:"level"`
	Refusals int           `json:"refusals"`
}

// answerPenalties answers a penaltyQuestion for all rules of this node.
func (h *Handler) answerPenalties(_ context.Context, _ string, question []byte) ([]byte, error) {
	var q penaltyQuestion
	if err := json.Unmarshal(question, &q); err != nil {
		return nil, err
	}
	var a penaltyAnswer
	n := min(max(1, q.N), maxPenalties)
	now := time.Now()
	matches := inspect.ExplainQuery{Key: string(q.Key)}.Matcher()
	for _, e := range h.edges() {
		if q.Lift {
			if e.Unban(q.Rule, string(q.Key)) {
				a.Lifted = true
			}
			continue
		}
		all := slices.DeleteFunc(e.Bans(q.Rule, 0), func(p middleware.BanState) bool {
			return len(q.Key) > 0 && !matches(p.Key)
		})
		for _, p := range all[:min(len(all), n)] {
			item := penaltyItem{Rule: p.Rule, Key: []byte(p.Key), Level: p.Level, Refusals: p.Denials}
			if !p.Until.IsZero() {
				item.Left = max(0, p.Until.Sub(now))
			}
			a.Penalties = append(a.Penalties, item)
		}
	}
	slices.SortStableFunc(a.Penalties, func(a, b penaltyItem) int {
		return cmp.Or(cmp.Compare(b.Left, a.Left), cmp.Compare(b.Level, a.Level), cmp.Compare(b.Refusals, a.Refusals))
	})
	a.Penalties = a.Penalties[:min(len(a.Penalties), n)]
	return json.Marshal(a)
}

// askPenalties asks all nodes. A node without an API has no rules, and so nothing to say.
func (h *Handler) askPenalties(
	ctx context.Context, q penaltyQuestion, each func(node string, a penaltyAnswer),
) (answered, missing []string) {
	question, err := json.Marshal(q)
	if err != nil {
		return nil, nil // cannot happen with these fields
	}
	ctx, cancel := context.WithTimeout(ctx, penaltiesTime)
	defer cancel()
	answered, missing = []string{}, []string{} // not nil: an empty list is [], not null
	for _, r := range h.node.Topics().CallAll(ctx, penaltiesTopic, question) {
		var a penaltyAnswer
		if r.Err == nil {
			r.Err = json.Unmarshal(r.Body, &a)
		}
		if r.Err != nil && !errors.Is(r.Err, fanout.ErrUnknownTopic) {
			missing = append(missing, r.Node)
			continue
		}
		answered = append(answered, r.Node)
		each(r.Node, a)
	}
	return answered, missing
}

// penaltyBody is a key that one node has paused or refused.
type penaltyBody struct {
	Rule     string `json:"rule"`
	Key      any    `json:"key"`
	Node     string `json:"node"`
	LeftMS   int64  `json:"left_ms"` // of the pause; 0: it is not paused now
	Level    int    `json:"level"`
	Refusals int    `json:"refusals"` // since the last pause
}

// listPenalties lists the keys with a pause or with counted refusals on all nodes, the longest pause first.
func (h *Handler) listPenalties(w http.ResponseWriter, r *http.Request) {
	q, p := readPenalties(r)
	if p != nil {
		writeProblem(w, p)
		return
	}
	all := []penaltyBody{}
	answered, missing := h.askPenalties(r.Context(), q, func(node string, a penaltyAnswer) {
		for _, x := range a.Penalties {
			key := keyBody(inspect.SplitKey(string(x.Key)))
			all = append(all, penaltyBody{x.Rule, key, node, ceilDiv(x.Left, time.Millisecond), x.Level, x.Refusals})
		}
	})
	slices.SortStableFunc(all, func(a, b penaltyBody) int {
		return cmp.Or(cmp.Compare(b.LeftMS, a.LeftMS), cmp.Compare(b.Level, a.Level),
			cmp.Compare(b.Refusals, a.Refusals))
	})
	writeJSON(w, map[string]any{"penalties": all[:min(len(all), q.N)], "answered": answered, "missing": missing})
}

// readPenalties reads ?rule=&n=.
func readPenalties(r *http.Request) (q penaltyQuestion, p *problem) {
	query, p := readQuery(r, "rule", "n")
	if p != nil {
		return q, p
	}
	if query.Has("rule") {
		if q.Rule, p = oneOf(query, "rule"); p != nil {
			return q, p
		}
	}
	q.N, p = numberIn(query, "n", 1, maxPenalties, penaltiesN)
	return q, p
}

// liftPenalty ends the pause of ?rule=&key= at all nodes; more than one key makes an array, as in a body.
func (h *Handler) liftPenalty(w http.ResponseWriter, r *http.Request) {
	query, p := readQuery(r, "rule", "key")
	if p != nil {
		writeProblem(w, p)
		return
	}
	rule, p := oneOf(query, "rule")
	if p == nil && len(query["key"]) == 0 {
		p = badQuery("key", "key is missing; add &key=... to the URL, and repeat it for each part of an array.")
	}
	if p != nil {
		writeProblem(w, p)
		return
	}
	lifted := []string{}
	key := []byte(jatah.Key(query["key"]...))
	_, missing := h.askPenalties(r.Context(), penaltyQuestion{Lift: true, Rule: rule, Key: key},
		func(node string, a penaltyAnswer) {
			if a.Lifted {
				lifted = append(lifted, node)
			}
		})
	switch {
	case len(lifted) > 0:
		h.node.Inspect().NoteChange(r.Context(),
			inspect.Change{Action: inspect.BanLifted, Key: string(key), Text: "rule " + quote(rule)})
		writeJSON(w, map[string]any{"lifted": lifted, "missing": missing})
	case len(missing) > 0:
		writeProblem(w,
			undecided("No node that answered has paused this key by the rule %s, but %s did not answer; try again.",
				quote(rule), strings.Join(missing, ", ")))
	default:
		writeProblem(w, &problem{
			slug: "unknown-penalty", status: http.StatusNotFound, field: "key",
			detail: "No node has paused this key by the rule " + quote(rule) +
				", nor counted refusals of it; GET /v1/penalties lists them.",
		})
	}
}
