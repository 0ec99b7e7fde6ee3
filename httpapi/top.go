package httpapi

import (
	"context"
	"errors"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/web/bodies"
)

const (
	topKeys = 10 // the default of n
	// topTime bounds the wait for the members.
	topTime = time.Second
)

// top shows which keys use most and which are refused most, in the whole cluster.
func (h *Handler) top(w http.ResponseWriter, r *http.Request) {
	limit, n, p := readTop(r)
	if p != nil {
		writeProblem(w, p)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), topTime)
	defer cancel()
	t, err := h.node.Inspect().Top(ctx, limit, n)
	switch {
	case errors.Is(err, jatah.ErrUnknownLimit):
		writeProblem(w, h.unknownLimit(limit))
	case err != nil:
		writeProblem(w, h.problemOf(err, ""))
	default:
		writeJSON(w, topOf(&t))
	}
}

// readTop reads the query ?limit=&n=.
func readTop(r *http.Request) (limit string, n int, p *problem) {
	query, p := readQuery(r, "limit", "n")
	if p != nil {
		return "", 0, p
	}
	if limit, p = atMostOne(query, "limit"); p != nil {
		return "", 0, p
	}
	given, p := atMostOne(query, "n")
	if p != nil || given == "" {
		return limit, topKeys, p
	}
	n, err := strconv.Atoi(given)
	if err != nil || n < 1 || n > inspect.MaxTop {
		return "", 0,
			badQuery("n", "n must be a whole number from 1 to %d. It is the number of keys to list for each limit.",
				inspect.MaxTop)
	}
	return limit, n, nil
}

// atMostOne returns the single value of a parameter, "" if it is not there.
func atMostOne(query url.Values, name string) (string, *problem) {
	values := query[name]
	empty := len(values) == 1 && values[0] == ""
	if len(values) == 0 || empty {
		return "", nil
	}
	return oneOf(query, name)
}

func topOf(t *inspect.Top) bodies.Top {
	b := bodies.Top{Limits: make([]bodies.TopLimit, len(t.Limits)), Answered: append([]string{}, t.Answered...),
		Missing: append([]string{}, t.Missing...)}
	for i, l := range t.Limits {
		b.Limits[i] = bodies.TopLimit{Limit: l.Limit, SpanMS: ceilDiv(l.Span, time.Millisecond), Sample: l.Sample,
			Used: topKeysOf(l.Used), Denied: topKeysOf(l.Denied)}
	}
	return b
}

func topKeysOf(ks []inspect.TopKey) []bodies.TopKey {
	bs := make([]bodies.TopKey, len(ks)) // not nil: an empty list is [], not null
	for i, k := range ks {
		bs[i] = bodies.TopKey{
			Key:  keyBody(inspect.SplitKey(k.Key)),
			Used: k.Used, UsedRate: thousandths(k.UsedRate), UsedError: k.UsedError,
			Denied: k.Denied, DeniedRate: thousandths(k.DeniedRate), DeniedError: k.DeniedError,
		}
	}
	return bs
}

func thousandths(f float64) float64 { return math.Round(1000*f) / 1000 }
