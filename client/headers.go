package client

import (
	"net/http"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/jatah-io/jatah/internal/lib/web"
)

// limitHeaders holds the values of the headers that a node sends with a take. An absent header is "".
type limitHeaders [len(headerNames)]string

// These are indexes of limitHeaders. Each of the two sets that describe only one limit has the limit, the remaining
// tokens and the reset, in that order. A node may send either set, or both.
const (
	retryAfterHeader = 0
	listHeader       = 1
	policyHeader     = 2
	xSet             = 3
	legacySet        = 6
)

var headerNames = [...]string{
	"Retry-After", "Ratelimit", "Ratelimit-Policy",
	"X-Ratelimit-Limit", "X-Ratelimit-Remaining", "X-Ratelimit-Reset",
	"Ratelimit-Limit", "Ratelimit-Remaining", "Ratelimit-Reset",
}

// decode reads the field "headers" of an item of a batch.
func (h *limitHeaders) decode(headers gjson.Result) {
	for name, value := range headers.ForEach {
		for i, known := range &headerNames {
			if len(known) == len(name.Str) && strings.EqualFold(known, name.Str) {
				h[i] = value.Str
				break
			}
		}
	}
}

// hidesLimit reports whether all headers that describe the limit are absent.
func (h *limitHeaders) hidesLimit() bool { return h[listHeader]+h[xSet]+h[legacySet] == "" }

// countDown replaces a wait, in seconds, wherever it stands. A reset that is a Unix time stays as it is.
func (h *limitHeaders) countDown(before, after string) {
	h[retryAfterHeader] = after
	if rest, ok := strings.CutSuffix(h[listHeader], ";t="+before); ok {
		h[listHeader] = rest + ";t=" + after
	}
	for _, set := range [...]int{xSet, legacySet} {
		if h[set+2] == before {
			h[set+2] = after
		}
	}
}

// setHeaders adds the verdict's headers to those of any middleware around it.
func (v *verdict) setHeaders(head http.Header, r *http.Request) {
	if v.OK && v.header == (limitHeaders{}) {
		return
	}
	h := new(v.header) // one allocation for all values
	put := func(i int) {
		if h[i] == "" {
			delete(head, headerNames[i])
			return
		}
		head[headerNames[i]] = h[i : i+1 : i+1]
	}
	outer := func(i int) string {
		if values := head[headerNames[i]]; len(values) > 0 {
			return values[0]
		}
		return ""
	}
	if h[retryAfterHeader] != "" {
		put(retryAfterHeader)
	}
	if head[headerNames[listHeader]] == nil && head[headerNames[policyHeader]] == nil {
		put(listHeader)
		put(policyHeader)
	} else {
		web.MergeLists(head, h[listHeader], h[policyHeader])
	}
	for _, set := range [...]int{xSet, legacySet} {
		if h[set] != "" && web.Tighter(h[set+1], h[set+2], !v.OK, outer(set+1), outer(set+2)) {
			put(set)
			put(set + 1)
			put(set + 2)
		}
	}
	web.Expose(head, r.Header)
}
