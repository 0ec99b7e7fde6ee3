package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/inspect"
)

// maxPauses is how many pauses of one node an explanation names.
const maxPauses = 5

// explain says how the limits treat a key, and changes nothing.
func (h *Handler) explain(w http.ResponseWriter, r *http.Request) {
	q, p := readExplain(r)
	if p != nil {
		writeProblem(w, p)
		return
	}
	pauses := make(chan []pause, 1)
	go func() { pauses <- h.pausesOf(r.Context(), q) }()
	all, err := h.node.Inspect().Explain(r.Context(), q)
	addPauses(&all, <-pauses)
	switch {
	case errors.Is(err, jatah.ErrUnknownLimit):
		writeProblem(w, h.unknownLimit(q.Limit))
	case err != nil:
		writeProblem(w, h.problemOf(err, q.Limit))
	default:
		writeJSON(w, explanationsOf(q.Key, &all))
	}
}

// readExplain reads ?key=&limit=; more than one key makes an array, as in a body.
func readExplain(r *http.Request) (q inspect.ExplainQuery, p *problem) {
	query, p := readQuery(r, "key", "limit")
	if p != nil {
		return q, p
	}
	if len(query["key"]) == 0 {
		return q, badQuery("key", "key is missing; add ?key=... to the URL, and repeat it for each part of an array.")
	}
	q.Key = jatah.Key(query["key"]...)
	q.Limit, p = atMostOne(query, "limit")
	return q, p
}

// pause is a penalty that holds a key back at one node. No limit knows of it.
type pause struct {
	penaltyItem
	node string
}

func (h *Handler) pausesOf(ctx context.Context, q inspect.ExplainQuery) (pauses []pause) {
	matches := q.Matcher() // a node of an older version answers for all keys
	h.askPenalties(ctx, penaltyQuestion{Key: []byte(q.Key), N: maxPauses}, func(node string, a penaltyAnswer) {
		for _, p := range a.Penalties {
			if p.Left > 0 && matches(string(p.Key)) {
				pauses = append(pauses, pause{p, node})
			}
		}
	})
	return pauses
}

// addPauses puts the pauses before all other sentences.
func addPauses(all *inspect.Explanations, pauses []pause) {
	paused := map[string]bool{}
	for _, p := range slices.Backward(pauses) {
		key := string(p.Key)
		paused[key] = true
		all.Text = slices.Insert(all.Text, 0, fmt.Sprintf(
			"At %s, the rule %q pauses the key %q for another %v. DELETE /v1/penalties lifts the pause.",
			p.node, p.Rule, keyBody(inspect.SplitKey(key)), max(time.Second, p.Left.Round(time.Second))))
	}
	for i := range all.Explanations {
		if e := &all.Explanations[i]; paused[e.Key] {
			e.Text = slices.Insert(e.Text, 0, "Paused by a penalty, whatever this limit says. See below.")
		}
	}
}

func explanationsOf(key string, all *inspect.Explanations) client.Explanations {
	b := client.Explanations{
		Key: inspect.SplitKey(key), Explanations: make([]client.Explanation, len(all.Explanations)),
		More: all.More, Missing: append([]string{}, all.Missing...), DenialsSince: all.DenialsSince.UTC(),
		Text: all.Text,
	}
	for i, e := range all.Explanations {
		b.Explanations[i] = client.Explanation{
			Limit: e.Limit, Key: inspect.SplitKey(e.Key), Algorithm: e.Algorithm,
			Quota: e.Quota, Source: e.Source, Plan: e.Plan,
			Blocked: e.Blocked, DryRun: e.DryRun, InUse: e.InUse, Unresponsive: e.Unresponsive,
			Remaining: e.Remaining, Burst: e.Burst, Spent: e.Spent, Held: e.Held,
			RetryAfter: client.Duration{Duration: e.RetryAfter}, ResetAfter: client.Duration{Duration: e.ResetAfter},
			LastDenied: e.LastDenied.UTC(), Denials: e.Denials, Text: e.Text,
		}
		if e.Override != nil {
			b.Explanations[i].Override = new(overrideBody(*e.Override))
		}
	}
	return b
}
