package middleware

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/web"
)

var (
	overrideField = Query("_method")
	errOverrides  = fmt.Errorf("%w: it has different method overrides: send one", ErrRequest)
)

// method returns the method in the current variant.
func (q *matcher) method() string {
	overrides := q.methodOverrides()
	if len(overrides) > 1 {
		q.readErr = errOverrides
	}
	if len(overrides) == 1 && overrides[0] != q.Method && q.assumes(obeysOverride) {
		return overrides[0]
	}
	if upper := strings.ToUpper(q.Method); upper != q.Method && q.assumes(uppercasesMethod) {
		return upper
	}
	return q.Method
}

// methodOverrides returns the distinct method overrides in the headers and the query, in upper case.
func (q *matcher) methodOverrides() []string {
	if q.overridesRead {
		return q.overrides
	}
	q.overridesRead = true
	note := func(list string) (int64, error) {
		for m := range strings.SplitSeq(list, ",") {
			m = strings.TrimSpace(m)
			if m != "" {
				q.overrides = appendDistinct(q.overrides, strings.ToUpper(m))
			}
		}
		return 0, nil
	}
	for _, name := range web.MethodOverrides {
		for _, line := range slices.Concat(q.Header[name], q.aliasLines(name)) {
			_, _ = note(line) // it never fails
		}
	}
	_, _ = overrideField.at.Cost(q.source(), note) // only a body can be unreadable
	return q.overrides
}

// methodKey returns the method as a part of a key.
func (q *matcher) methodKey() string {
	switch m := strings.ToUpper(q.method()); m {
	case http.MethodHead:
		return http.MethodGet
	case http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions,
		http.MethodConnect, http.MethodTrace:
		return m
	}
	return "OTHER"
}
