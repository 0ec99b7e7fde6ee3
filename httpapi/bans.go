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
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/fanout"
	"github.com/jatah-io/jatah/internal/node/audit"
	"github.com/jatah-io/jatah/internal/node/inspector"
	"github.com/jatah-io/jatah/internal/web"
	"github.com/jatah-io/jatah/middleware"
)

const (
	bansTopic   = "httpapi.bans" // of the requests to other nodes
	bansTimeout = time.Second    // the wait for their responses
	defaultBans = 100            // the default of n
	maxBans     = 500            // so that a response fits into fanout.MaxResponse
)

// banRequest tells all nodes to list their bans, or to lift one. A Key narrows the list.
type banRequest struct {
	Lift bool   `json:"lift,omitempty"`
	Rule string `json:"rule"`
	Key  []byte `json:"key,omitempty"` // any bytes, unlike a string in JSON
	N    int    `json:"n,omitempty"`
}

type banResponse struct {
	Lifted bool      `json:"lifted,omitempty"`
	Bans   []banItem `json:"bans,omitempty"`
}

type banItem struct {
	Rule    string        `json:"rule"`
	Key     []byte        `json:"key"`
	Left    time.Duration `json:"left"`
	Level   int           `json:"level"`
	Denials int           `json:"denials"`
}

// handleBans handles a banRequest for all rules of this node.
func (h *Handler) handleBans(_ context.Context, _ string, request []byte) ([]byte, error) {
	var q banRequest
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, err
	}
	var a banResponse
	n := min(max(1, q.N), maxBans)
	now := time.Now()
	normal := h.normalKey("", string(q.Key))
	matches := inspector.KeyMatcher(inspect.ExplainQuery{Key: string(q.Key), Normalized: normal})
	for _, set := range h.ruleSets() {
		if q.Lift {
			if set.Unban(q.Rule, string(q.Key)) || set.Unban(q.Rule, normal) {
				a.Lifted = true
			}
			continue
		}
		all := slices.DeleteFunc(set.Bans(q.Rule, 0), func(ban middleware.BanState) bool {
			return len(q.Key) > 0 && !matches(ban.Key)
		})
		for _, ban := range all[:min(len(all), n)] {
			item := banItem{Rule: ban.Rule, Key: []byte(ban.Key), Level: ban.Level, Denials: ban.Denials}
			if !ban.Until.IsZero() {
				item.Left = max(0, ban.Until.Sub(now))
			}
			a.Bans = append(a.Bans, item)
		}
	}
	slices.SortStableFunc(a.Bans, func(a, b banItem) int {
		return cmp.Or(cmp.Compare(b.Left, a.Left), cmp.Compare(b.Level, a.Level), cmp.Compare(b.Denials, a.Denials))
	})
	a.Bans = a.Bans[:min(len(a.Bans), n)]
	return json.Marshal(a)
}

// broadcastBans sends q to all nodes. A node without an API has no rules, so it does not count as missing.
func (h *Handler) broadcastBans(
	ctx context.Context, q banRequest, each func(node string, a banResponse),
) (answered, missing []string) {
	request, err := json.Marshal(q)
	if err != nil {
		return nil, nil // cannot happen with these fields
	}
	ctx, cancel := context.WithTimeout(ctx, bansTimeout)
	defer cancel()
	answered, missing = []string{}, []string{} // not nil: an empty list is [], not null
	for _, r := range h.node.Topics().CallAll(ctx, bansTopic, request) {
		var a banResponse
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

// banBody is a key that one node has banned or denied.
type banBody struct {
	Rule    string     `json:"rule"`
	Key     client.Key `json:"key"`
	Node    string     `json:"node"`
	Left    web.Millis `json:"left_ms"` // of the ban; 0: it is not banned now
	Level   int        `json:"level"`
	Denials int        `json:"denials"` // since the last ban
}

// listBans lists the keys with a ban or with counted denials on all nodes, the longest ban first.
func (h *Handler) listBans(r *http.Request) (any, *problem) {
	params := readQuery(r, "rule", "n")
	q := banRequest{N: params.number("n", 1, maxBans, defaultBans)}
	if params.Has("rule") {
		q.Rule = params.required("rule")
	}
	if params.bad != nil {
		return nil, params.bad
	}
	all := []banBody{}
	answered, missing := h.broadcastBans(r.Context(), q, func(node string, a banResponse) {
		for _, x := range a.Bans {
			key := client.Key(inspect.SplitKey(string(x.Key)))
			all = append(all, banBody{x.Rule, key, node, web.Millis{Duration: x.Left}, x.Level, x.Denials})
		}
	})
	slices.SortStableFunc(all, func(a, b banBody) int {
		return cmp.Or(cmp.Compare(b.Left.Duration, a.Left.Duration), cmp.Compare(b.Level, a.Level),
			cmp.Compare(b.Denials, a.Denials))
	})
	return map[string]any{"bans": all[:min(len(all), q.N)], "answered": answered, "missing": missing}, nil
}

// liftBan ends the ban of ?rule=&key= at all nodes; more than one key makes an array, as in a body.
func (h *Handler) liftBan(r *http.Request) (any, *problem) {
	params := readQuery(r, "rule", "key")
	rule, key := params.required("rule"), []byte(jatah.Key(params.key()...))
	if params.bad != nil {
		return nil, params.bad
	}
	lifted := []string{}
	_, missing := h.broadcastBans(r.Context(), banRequest{Lift: true, Rule: rule, Key: key},
		func(node string, a banResponse) {
			if a.Lifted {
				lifted = append(lifted, node)
			}
		})
	switch {
	case len(lifted) > 0:
		h.node.Inspect().NoteChange(r.Context(),
			audit.Change{Action: audit.BanLifted, Key: string(key), Text: "rule " + quote(rule)})
		return map[string]any{"lifted": lifted, "missing": missing}, nil
	case len(missing) > 0:
		return nil, unavailable("No node that answered has banned this key by the rule %s, but %s did not answer; "+
			"try again.", quote(rule), strings.Join(missing, ", "))
	default:
		return nil, &problem{
			slug: "unknown-ban", status: http.StatusNotFound, field: "key",
			detail: "No node has banned this key by the rule " + quote(rule) +
				", nor counted denials of it; GET /v1/bans lists them.",
		}
	}
}
