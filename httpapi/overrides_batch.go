package httpapi

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/jatah-io/jatah/core/inspector"
	"github.com/jatah-io/jatah/core/registry"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/frontend/limitdecode"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/decode"
	"github.com/jatah-io/jatah/internal/lib/parallel"
	"github.com/jatah-io/jatah/internal/spec"
)

// batchWorkers is how many lookups or limits of a batch wait for other nodes at a time. An unresponsive member delays
// each by up to 2 s, and a full batch must still be answered within 20 s.
const batchWorkers = 64

// A batchEntry is one override of a batch, on its way to a result.
type batchEntry struct {
	limit     string
	override  spec.Override
	forWindow bool
	result    *bodies.OverrideResult
}

// putOverrides sets many overrides as putOverride would. It looks for no caveats, which take several lookups in the
// cluster for each override, and for a prefix a scan of all keys.
func (h *Handler) putOverrides(r *http.Request) (any, *problem) {
	items, options, p := readOverrideBatch(r)
	if p != nil {
		return nil, p
	}
	results := make([]bodies.OverrideResult, len(items))
	byLimit := map[string][]*batchEntry{}
	now := time.Now()
	for i, item := range items {
		e := &batchEntry{result: &results[i]}
		e.limit, e.override, e.forWindow = limitdecode.ReadOverride(item.Root(item.value, ""), now)
		if p := item.problem(); p != nil {
			e.reject(p)
			continue
		}
		byLimit[e.limit] = append(byLimit[e.limit], e)
	}
	if err := h.completeEntries(r.Context(), byLimit); err != nil {
		return nil, h.problemOf(err, "")
	}
	lists := slices.Collect(maps.Values(byLimit))
	failures := make([]*problem, len(lists))
	err := parallel.Each(r.Context(), batchWorkers, len(lists), func(ctx context.Context, i int) error {
		failures[i] = h.setEntries(ctx, slices.DeleteFunc(lists[i], (*batchEntry).isRejected), options)
		return nil
	})
	if p := cmp.Or(failures...); p != nil {
		return nil, p
	}
	if err != nil {
		return nil, h.problemOf(err, "")
	}
	return bodies.OverridesSet{Results: results}, nil
}

// readOverrideBatch returns each override as a document of its own, so that its errors concern no other.
func readOverrideBatch(r *http.Request) (items []*object, options registry.ImportOptions, _ *problem) {
	b, p := readObject(r, `the batch, for example {"overrides":[{"limit":"api","key":"u1","block":true}]}`)
	if p != nil {
		return nil, options, p
	}
	root := b.Root(b.value, "")
	list, known := root.Field("overrides"), 1
	for name, option := range map[string]*bool{"dry_run": &options.DryRun, "keep_timed": &options.KeepTimed} {
		flag := root.Field(name)
		if !flag.Given() {
			continue
		}
		if flag.Shape != decode.Bool {
			return nil, options, badField(name, "%s must be true or false.", name)
		}
		*option = flag.Text == "true"
		known++
	}
	switch {
	case list.Shape != decode.Sequence || len(list.Items) > bodies.MaxOverridesPerCall:
		return nil, options, badField("overrides", "overrides must be a list of at most %d.", bodies.MaxOverridesPerCall)
	case len(root.Members) != known:
		return nil, options, badField("", "A field is unknown or repeated; use overrides, dry_run and keep_timed.")
	}
	return convert.All(list.Items, func(v decode.Value) *object {
		item := &object{value: v}
		item.Document = decode.Document{Place: b.Place, Problem: item.report}
		return item
	}), options, nil
}

// completeEntries gives the entries the key and the end that putOverride would. Only an address that rules would write
// differently, or the end of a window, needs a lookup. A Plain entry, as from an export, stays as it is written.
func (h *Handler) completeEntries(ctx context.Context, byLimit map[string][]*batchEntry) error {
	var open []*batchEntry
	for limit, entries := range byLimit {
		use := h.useOf(limit)
		for _, e := range entries {
			if normal := use.normalize(e.override); !e.override.Plain && !sameKeys(&normal, &e.override) {
				e.result.Normalized = optionalBody(&inspector.Override{Limit: limit, Override: normal})
			}
			if e.forWindow || e.result.Normalized != nil {
				open = append(open, e)
			}
		}
	}
	return parallel.Each(ctx, batchWorkers, len(open), func(ctx context.Context, i int) error {
		e := open[i]
		c, p := h.completeOverride(ctx, e.limit, e.override, e.forWindow)
		if p != nil {
			e.reject(p)
			return nil
		}
		e.result.AsWritten = e.result.Normalized != nil && sameKeys(&c.target, &e.override)
		e.override = c.target
		return nil
	})
}

func sameKeys(a, b *spec.Override) bool { return a.Key == b.Key && a.Prefix == b.Prefix }

// setEntries sets the entries of one limit. It returns a problem that is not the fault of an entry.
func (h *Handler) setEntries(ctx context.Context, entries []*batchEntry, options registry.ImportOptions) *problem {
	if len(entries) == 0 {
		return nil
	}
	limit, list := entries[0].limit, convert.All(entries, func(e *batchEntry) spec.Override { return e.override })
	results, err := h.node.Registry().ImportOverrides(ctx, limit, list, options)
	for i, e := range entries {
		switch done := results[i]; {
		case err != nil || done.Err != nil:
			p := h.overrideProblem(cmp.Or(done.Err, err), limit, e.override)
			if p.status >= http.StatusInternalServerError {
				return p
			}
			e.reject(p)
		case done.Unchanged:
			e.result.Result = bodies.Unchanged
		case done.Replaced:
			e.result.Result = bodies.Replaced
		default:
			e.result.Result = bodies.Added
		}
	}
	return nil
}

func (e *batchEntry) reject(p *problem) {
	*e.result = bodies.OverrideResult{Result: bodies.Rejected, Error: appendProblem(nil, p)}
}

func (e *batchEntry) isRejected() bool { return e.result.Result == bodies.Rejected }
