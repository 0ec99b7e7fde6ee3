package middleware

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
)

var (
	overrideHeaders = []string{"X-Http-Method-Override", "X-Http-Method", "X-Method-Override"}
	overrideField   = Query("_method")

	// hiddenMethods are those that forms ask for with _method, because browsers cannot send them.
	hiddenMethods = []string{http.MethodPut, http.MethodPatch, http.MethodDelete}

	errOverrides = fmt.Errorf("%w: it has different method overrides: send one", ErrRequest)
)

// method returns the method in the current variant.
func (q *Request) method() string {
	if q.hiddenMethod != "" {
		return q.hiddenMethod
	}
	overrides := q.methodOverrides()
	if len(overrides) > 1 {
		q.unclear = errOverrides
	}
	if len(overrides) == 1 && overrides[0] != q.Method && q.suppose(obeysOverride) {
		return overrides[0]
	}
	if upper := strings.ToUpper(q.Method); upper != q.Method && q.suppose(raisesMethod) {
		return upper
	}
	return q.Method
}

// methodOverrides returns the different methods that the request asks for in place of its own, in capitals.
func (q *Request) methodOverrides() []string {
	if q.hasOverrides {
		return q.overrides
	}
	q.hasOverrides = true
	note := func(list string) (int64, bool) {
		for m := range strings.SplitSeq(list, ",") {
			m = strings.TrimSpace(m)
			if m != "" {
				q.overrides = appendNew(q.overrides, strings.ToUpper(m))
			}
		}
		return 0, true
	}
	for _, name := range overrideHeaders {
		for _, line := range slices.Concat(q.Header[name], q.aliasLines(name)) {
			note(line)
		}
	}
	overrideField.inPlace(q, note)
	if q.isPost() {
		q.mayHideMethod = q.mayStream() || overrideField.elsewhere(q, note, false).unsearched
	}
	return q.overrides
}

func (q *Request) isPost() bool { return strings.EqualFold(q.Method, http.MethodPost) }

// mayStream reports whether the client may wait for a response before it ends a body with parameters. To read such a
// body would block both sides. Declared forms are no streams.
func (q *Request) mayStream() bool {
	if !q.hasHTTP || q.HTTP.ContentLength >= 0 {
		return false
	}
	kind := q.bodyKind()
	return kind != formKind && kind != multipartKind && q.parameterKind() != ""
}

// hiddenMatches returns the matches of the rules that name a method which an unsearched body could ask for.
func (q *Request) hiddenMatches(rules []*rule) (all []match) {
	for _, method := range hiddenMethods {
		q.hiddenMethod = method
		for _, m := range q.findAll(rules, q.findFirst(rules, nil)) {
			if m.byMethod {
				all = append(all, m)
			}
		}
	}
	q.hiddenMethod = ""
	return all
}

// methodKey returns the method as a part of a key.
func (q *Request) methodKey() string {
	switch m := strings.ToUpper(q.method()); m {
	case http.MethodHead:
		return http.MethodGet
	case http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions,
		http.MethodConnect, http.MethodTrace:
		return m
	}
	return "OTHER"
}
