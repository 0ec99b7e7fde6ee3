package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/core/bans"
	"github.com/jatah-io/jatah/core/inspector"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/web"
	"github.com/jatah-io/jatah/internal/spec"
)

// maxExplainedBans is how many bans an explanation names.
const maxExplainedBans = 5

// explain says how the limits treat a key, and changes nothing.
func (h *Handler) explain(r *http.Request) (any, *problem) {
	params := readQuery(r, "key", "limit")
	q := inspect.ExplainQuery{Key: jatah.Key(params.key()...), Limit: params.optional("limit")}
	if params.bad != nil {
		return nil, params.bad
	}
	q.Normalized = h.normalKey(q.Limit, q.Key)
	active := make(chan []activeBan, 1)
	go func() { active <- h.bansOf(r.Context(), q.Key) }()
	all, err := h.node.Inspect().Explain(r.Context(), q)
	if err != nil {
		return nil, h.problemOf(err, q.Limit)
	}
	body := h.explanationsOf(q.Key, &all)
	if q.Limit != "" && !slices.ContainsFunc(all.Explanations, func(e inspect.Explanation) bool { return e.InUse }) {
		body.Credential = h.node.Inspect().HashedKey(r.Context(), q.Limit, q.Key) != q.Key
	}
	if body.Credential {
		body.Text = slices.Insert(body.Text, 0, "Rules hash the keys of this limit, so give the digest, or add --hash.")
	}
	addBans(&body, all.Explanations, <-active)
	return body, nil
}

// activeBan is a ban in force. Limits do not know about bans.
type activeBan bans.Item

func (b *activeBan) sentence() string {
	key := client.Key(inspect.SplitKey(string(b.Key)))
	return fmt.Sprintf("The rule %q bans the key %v for another %v. DELETE /v1/bans?%s lifts the ban.",
		b.Rule, key, max(time.Second, b.Left.Round(time.Second)), url.Values{"rule": {b.Rule}, "key": key}.Encode())
}

func (h *Handler) bansOf(ctx context.Context, key string) (active []activeBan) {
	items, _, _ := h.node.Bans().ListAll(ctx, bans.Query{Key: []byte(key), N: maxExplainedBans})
	for _, ban := range items {
		// Several nodes may have made the same ban. The longest comes first.
		isRepeated := slices.ContainsFunc(active, func(b activeBan) bool {
			return b.Rule == ban.Rule && slices.Equal(b.Key, ban.Key)
		})
		if ban.Left > 0 && !ban.DryRun && !isRepeated {
			active = append(active, activeBan(ban))
		}
	}
	return active
}

// covers reports whether the ban is on the key of an explanation, under its limit. The key's requests under other
// limits may match other rules, and pass.
func (b *activeBan) covers(e *bodies.Explanation) bool {
	return b.Limit == e.Limit && string(b.Key) == jatah.Key(e.Key...)
}

// addBans puts the bans before all other sentences, because a rule denies a banned key whatever its limits say. from
// has what the explanations were made of, and active has the longest ban first.
func addBans(all *bodies.Explanations, from []inspect.Explanation, active []activeBan) {
	for _, ban := range slices.Backward(active) {
		all.Text = slices.Insert(all.Text, 0, ban.sentence())
	}
	for i := range all.Explanations {
		e := &all.Explanations[i]
		longest := slices.IndexFunc(active, func(b activeBan) bool { return b.covers(e) })
		if longest < 0 {
			continue
		}
		ban := active[longest]
		if ban.Left > e.RetryAfter.Duration { // the limit's outlook would promise the next request too early
			e.RetryAfter.Duration = ban.Left
			e.Text = slices.DeleteFunc(e.Text, func(sentence string) bool { return sentence == from[i].Outlook })
		}
		e.Verdict, e.BannedBy = inspect.VerdictDenied, ban.Rule
		e.Text = slices.Insert(e.Text, 0, fmt.Sprintf("Banned from the requests of the rule %q until %s UTC, whatever "+
			"this limit says.", ban.Rule, time.Now().Add(ban.Left).UTC().Format(time.DateTime)))
	}
}

func (h *Handler) explanationsOf(key string, all *inspect.Explanations) bodies.Explanations {
	b := bodies.Explanations{
		Key: inspect.SplitKey(key), Explanations: make([]bodies.Explanation, len(all.Explanations)),
		More: all.More, Missing: append([]string{}, all.Missing...), Lost: append([]string{}, all.Lost...),
		DenialsSince: all.DenialsSince.UTC(), Text: all.Text, Suggestions: convert.All(all.Suggestions, suggestionOf),
	}
	for i, e := range all.Explanations {
		b.Explanations[i] = bodies.Explanation{
			Limit: e.Limit, Key: inspect.SplitKey(e.Key), Verdict: e.Verdict, Algorithm: e.Algorithm,
			Quota: e.Quota, Source: e.Source, Plan: e.Plan, Shared: e.Shared,
			Blocked: e.Blocked, DryRun: e.DryRun, InUse: e.InUse, Unresponsive: e.Unresponsive,
			Remaining: e.Remaining, Burst: e.Burst, Spent: e.Spent, Held: e.Held, Rates: convert.All(e.Rates, rateUsageOf),
			RetryAfter: web.Millis{Duration: e.RetryAfter}, ResetAfter: web.Millis{Duration: e.ResetAfter},
			LastDenied: e.LastDenied.UTC(), LastCost: e.LastCost, Denials: e.Denials, Text: e.Text,
			Block: h.storedOverride(e.Limit, e.Block, true), Override: h.storedOverride(e.Limit, e.Override, false),
		}
	}
	return b
}

// storedOverride returns the details of an override, or only its target if it has ended since the key was explained.
func (h *Handler) storedOverride(limit string, t *inspect.Target, block bool) *client.Override {
	if t == nil {
		return nil
	}
	target := spec.Override{Key: t.Key, Prefix: t.Prefix, Block: block}
	ended := &inspector.Override{Limit: limit, Override: target}
	return optionalBody(cmp.Or(h.node.Inspect().Override(limit, target), ended))
}
