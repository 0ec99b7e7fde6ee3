package httpapi

import (
	"context"
	"math"
	"net/http"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/lib/web"
)

const (
	defaultTopKeys = 10 // the default of n
	// topTimeout bounds the wait for the members.
	topTimeout = time.Second
)

// top shows which keys use most and which are denied most, in the whole cluster.
func (h *Handler) top(r *http.Request) (any, *problem) {
	params := readQuery(r, "limit", "n")
	limit, n := params.optional("limit"), params.number("n", 1, inspect.MaxTop, defaultTopKeys)
	if params.bad != nil {
		return nil, params.bad
	}
	ctx, cancel := context.WithTimeout(r.Context(), topTimeout)
	defer cancel()
	t, err := h.node.Inspect().Top(ctx, limit, n)
	if err != nil {
		return nil, h.problemOf(err, limit)
	}
	b := bodies.Top{Limits: make([]bodies.TopLimit, len(t.Limits)), Answered: append([]string{}, t.Answered...),
		Missing: append([]string{}, t.Missing...)}
	for i, l := range t.Limits {
		b.Limits[i] = bodies.TopLimit{Limit: l.Limit, SpanMS: web.CeilMillis(l.Span), Sample: l.Sample,
			DryRun: l.DryRun, Used: topKeysOf(l.Used), Denied: topKeysOf(l.Denied)}
	}
	return b, nil
}

func topKeysOf(ks []inspect.TopKey) []bodies.TopKey {
	bs := make([]bodies.TopKey, len(ks)) // not nil: an empty list is [], not null
	for i, k := range ks {
		bs[i] = bodies.TopKey{
			Key:  client.Key(inspect.SplitKey(k.Key)),
			Used: k.Used, UsedRate: thousandths(k.UsedRate), UsedError: k.UsedError,
			Denied: k.Denied, DeniedRate: thousandths(k.DeniedRate), DeniedError: k.DeniedError,
			Blocked: k.Blocked, Shared: k.Shared,
		}
	}
	return bs
}

func thousandths(f float64) float64 { return math.Round(1000*f) / 1000 }
