package httpapi

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/errtext"
	"github.com/jatah-io/jatah/internal/node/errs"
)

// keysTime bounds the wait for the owners. It ends before a try of the Go client does.
const keysTime = 4 * time.Second

// listKeys shows one page of the keys of a limit.
func (h *Handler) listKeys(w http.ResponseWriter, r *http.Request) {
	q, p := h.readKeysQuery(r)
	if p != nil {
		writeProblem(w, p)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), keysTime)
	defer cancel()
	page, err := h.node.Inspect().Keys(ctx, q)
	switch {
	case errors.Is(err, errs.ErrCursor):
		writeProblem(w, badQuery("cursor", "cursor is not from a page of this limit; "+
			"send next of the last page unchanged, or leave it out to begin anew."))
	case errors.Is(err, errs.ErrKeyTooLong):
		writeProblem(w, badQuery("contains", "contains is longer than %d bytes, so no key has it.", jatah.MaxKey))
	case errors.Is(err, jatah.ErrUnreachable):
		writeProblem(w, undecided("The page is not complete: %s.", errtext.Plain(err)))
	case err != nil:
		writeProblem(w, h.problemOf(err, q.Limit))
	default:
		writeJSON(w, keysOf(q.Limit, &page))
	}
}

// readKeysQuery reads the query ?limit=&contains=&cursor=&count=.
func (h *Handler) readKeysQuery(r *http.Request) (q inspect.KeysQuery, p *problem) {
	query, p := readQuery(r, "limit", "contains", "cursor", "count")
	if p != nil {
		return q, p
	}
	name, p := oneOf(query, "limit")
	if p != nil {
		return q, p
	}
	l, err := h.node.Preview(name)
	if err != nil {
		return q, h.unknownLimit(name)
	}
	q.Limit = l.Limit().Name
	if q.Contains, p = atMostOne(query, "contains"); p != nil {
		return q, p
	}
	if q.Cursor, p = atMostOne(query, "cursor"); p != nil {
		return q, p
	}
	q.Count, p = numberIn(query, "count", 1, inspect.MaxKeys, inspect.DefaultKeys)
	return q, p
}

func keysOf(limit string, page *inspect.KeyPage) client.KeyPage {
	b := client.KeyPage{Limit: limit, Keys: make([]client.KeyUsage, len(page.Keys)), Next: page.Next,
		Missing: append([]string{}, page.Missing...)}
	notUTF8 := func(part string) bool { return !utf8.ValidString(part) }
	for i, k := range page.Keys {
		parts := inspect.SplitKey(k.Key)
		b.Keys[i] = client.KeyUsage{Key: parts, Plan: k.Plan, Used: k.Used, Remaining: k.Remaining,
			Burst: k.Burst, ResetAfter: client.Duration{Duration: k.ResetAfter}}
		if slices.ContainsFunc(parts, notUTF8) {
			b.Keys[i].KeyQuery = url.Values{"key": parts}.Encode()
		}
	}
	return b
}
