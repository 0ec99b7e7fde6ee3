package httpapi

import (
	"net/http"
	"strings"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/core/audit"
	"github.com/jatah-io/jatah/core/bans"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/logging"
	"github.com/jatah-io/jatah/internal/lib/web"
)

const defaultBans = 100 // the default of n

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
	q := bans.Query{N: params.number("n", 1, bans.MaxListed, defaultBans)}
	if params.Has("rule") {
		q.Rule = params.required("rule")
	}
	if params.bad != nil {
		return nil, params.bad
	}
	all := []banBody{}
	items, answered, missing := h.node.Bans().ListAll(r.Context(), q)
	for _, x := range items {
		key := client.Key(inspect.SplitKey(string(x.Key)))
		all = append(all, banBody{x.Rule, key, x.Node, web.Millis{Duration: x.Left}, x.Level, x.Denials})
	}
	return map[string]any{"bans": all, "answered": answered, "missing": missing}, nil
}

// liftBan ends the ban of ?rule=&key= at all nodes; more than one key makes an array, as in a body.
func (h *Handler) liftBan(r *http.Request) (any, *problem) {
	params := readQuery(r, "rule", "key")
	rule, key := params.required("rule"), []byte(jatah.Key(params.key()...))
	if params.bad != nil {
		return nil, params.bad
	}
	lifted, missing := h.node.Bans().Lift(r.Context(), bans.Query{Rule: rule, Key: key})
	switch {
	case len(lifted) > 0:
		h.node.Inspect().NoteChange(r.Context(),
			audit.Change{Action: audit.BanLifted, Key: string(key), Text: "rule " + quote(rule)})
		logging.Await(r.Context(), h.node.Logger())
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
