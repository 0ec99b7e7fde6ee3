package inspector

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/keys"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// A key that has refilled has no record. Only the top keys and the denial history can tell it from a typo.

const (
	activityTopic  = "jatah.sightings" // part of the wire format
	maxSuggestions = 5
	// lookupTimeout bounds each lookup that only serves a warning, so that an unresponsive member delays a block little.
	lookupTimeout = 500 * time.Millisecond
)

type activityRequest struct {
	Limit  string   // "": all. Suggestions come from all limits in any case.
	Keys   []string // the variants of one key; at least one
	Prefix bool     // Keys are prefixes
	Block  bool     // an address counts also as a part of a key
}

func (q *activityRequest) covers(limit, key string) bool {
	isKey := func(k string) bool { return k == key || q.Prefix && strings.HasPrefix(key, k) }
	return (q.Limit == "" || q.Limit == limit) && slices.ContainsFunc(q.Keys, isKey)
}

// keyActivity says whether members have seen a key recently, and which similar keys they have seen.
type keyActivity struct {
	Seen      bool
	LimitUsed bool                 // the limit has decided a request since the member started
	Similar   []inspect.Suggestion // the best first
	Addresses bool                 // the limit has a key that a network could cover
	IsParent  bool                 // the limit is the parent of another

	missing []string
}

func (in *Inspector) collectActivity(ctx context.Context, q activityRequest) (all keyActivity) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, r := range in.parts.Topics.CallAll(ctx, activityTopic, wire.Marshal(&q)) {
		var a keyActivity
		if r.Err != nil || wire.Unmarshal(r.Body, &a) != nil {
			all.missing = append(all.missing, r.Node)
			continue
		}
		all.Seen = all.Seen || a.Seen
		all.LimitUsed = all.LimitUsed || a.LimitUsed
		all.Addresses = all.Addresses || a.Addresses
		all.Similar = append(all.Similar, a.Similar...)
		all.IsParent = all.IsParent || a.IsParent
	}
	all.Similar = bestSuggestions(all.Similar, q.Limit)
	return all
}

// bestSuggestions prefers the keys of a limit, and then short keys, which differ least from the text that they contain.
func bestSuggestions(all []inspect.Suggestion, limit string) []inspect.Suggestion {
	sortFunc(all, func(a, b inspect.Suggestion) int {
		return cmp.Or(display.TrueFirst(a.Limit == limit, b.Limit == limit), len(a.Key)-len(b.Key),
			cmp.Compare(a.Key, b.Key), cmp.Compare(a.Limit, b.Limit))
	})
	all = slices.Compact(all)
	return all[:min(len(all), maxSuggestions)]
}

// handleActivity searches this node's denial history and top keys.
func (in *Inspector) handleActivity(_ context.Context, q activityRequest) (keyActivity, error) {
	texts := convert.All(q.Keys, lowerParts)
	a := keyActivity{Addresses: q.Block && in.parts.KeyForms.Of(q.Limit).Widths != cidr.Widths{}}
	a.IsParent = in.parts.Parents()[q.Limit]
	consider := func(limit, key string) {
		if limit == q.Limit && cidr.Parse(key).IsValid() {
			a.Addresses = true
		}
		if q.Block && limit == q.Limit {
			for part := range cidr.Parts(key) {
				a.Addresses = true
				a.Seen = a.Seen || q.covers(limit, part)
			}
		}
		if q.covers(limit, key) {
			a.Seen = true
		} else if containsAny(strings.ToLower(key), texts) {
			a.Similar = append(a.Similar, inspect.Suggestion{Limit: limit, Key: key})
		}
	}
	engine := in.parts.Engine
	engine.Denials(func(d *hybrid.Denials) bool {
		consider(d.Limit, d.Key)
		return false
	})
	for _, stats := range engine.Stats().Limits {
		var none [hybrid.Sources]uint64
		l, ok := engine.Limits.Lookup(stats.Name)
		if !ok || stats.Allowed == none && stats.Denied == none && stats.DeniedByOthers == 0 {
			continue
		}
		a.LimitUsed = a.LimitUsed || stats.Name == q.Limit
		used, _ := l.Top()
		for _, item := range used.Items {
			consider(stats.Name, item.Key)
		}
	}
	a.Similar = bestSuggestions(a.Similar, q.Limit)
	return a, nil
}

// lowerParts returns the parts of a key or a prefix in lower case.
func lowerParts(key string) []string {
	parts, ok := keys.SplitPrefix(key)
	if !ok {
		parts = []string{key}
	}
	return convert.All(parts, strings.ToLower)
}

// containsAny reports whether a key contains all parts of one of the texts.
func containsAny(key string, texts [][]string) bool {
	lacks := func(part string) bool { return !strings.Contains(key, part) }
	return slices.ContainsFunc(texts, func(parts []string) bool { return !slices.ContainsFunc(parts, lacks) })
}

// warnUnseen says that no member knows the subject, such as "this key".
func (s *keyActivity) warnUnseen(t *text, subject string) {
	if len(s.missing) > 0 {
		t.addf("No node that responded has seen %s recently. Could not check %s.", subject, display.List(s.missing))
		return
	}
	t.addf("No node has usage for %s. Unless it has refilled since its last request, check the spelling.", subject)
}
