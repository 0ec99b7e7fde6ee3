package middleware

import (
	"fmt"
	"slices"

	"github.com/jatah-io/jatah/internal/lib/normalize"
)

// An ambiguity is something in a request that web frameworks read differently. For example, Express routes /LOGIN to
// the handler of /login, and http.ServeMux does not. If we guessed wrong, a client could evade the rule for /login by
// changing its spelling. So the rules are matched once for each variant, which is one combination of such readings.
// An ambiguity is recorded only if it affects a condition or a key, so nearly all requests have a single variant.
type ambiguity = normalize.Ambiguity

// Package normalize has the ambiguities that change the path itself.
const (
	ignoresCase      ambiguity = "ignores case"       // Express, ASP.NET
	ignoresSuffix    ambiguity = "ignores .json"      // Rails
	addsSlash        ambiguity = "adds a slash"       // most routers
	ignoresSlashes   ambiguity = "drops a slash"      // Rails, in //login and /login/
	keepsEmpty       ambiguity = "keeps // and /./"   // chi, gin, and http.ServeMux for %2e
	uppercasesMethod ambiguity = "reads post as POST" // Flask
	obeysOverride    ambiguity = "obeys _method"      // Rails, Laravel, and middleware for most frameworks
)

// maxAmbiguities bounds the work for one request to 32 variants. Legitimate requests have at most two or three.
const maxAmbiguities = 5

// maxReadBytes bounds the size of the target and the headers, times the number of variants. Each variant reads
// them again, so a large ambiguous request would otherwise be a cheap way to use up CPU time.
const maxReadBytes = 256 << 10

// variants iterates over the variants of a request. The zero value is the first variant, which assumes nothing.
type variants struct {
	ambiguities []ambiguity // in the order in which they were found
	current     int         // bit i is set if the variant assumes ambiguities[i]

	path, exemptPath cachedPath // in the current variant; see matcher.exempting
}

// choose makes a variant the current one.
func (r *variants) choose(variant int) {
	r.current = variant
	r.path.forgetIfVaries()
	r.exemptPath.forgetIfVaries()
}

// next goes to the next variant. A new ambiguity gets a higher bit than all before it, so no variant is missed.
func (r *variants) next() bool {
	r.choose(r.current + 1)
	return r.current < 1<<len(r.ambiguities)
}

// bit returns the bit of an ambiguity, or 0 if the request does not have it.
func (r *variants) bit(a ambiguity) int {
	if i := slices.Index(r.ambiguities, a); i >= 0 {
		return 1 << i
	}
	return 0
}

// assumes reports whether the current variant takes the reading a, such as ignoresCase. The first call records the
// ambiguity, so that a later variant tries the other reading.
func (q *matcher) assumes(a ambiguity) bool {
	r := &q.variants
	if r.bit(a) == 0 {
		if !q.withinBudget(len(r.ambiguities) + 1) {
			q.readErr = errTooManyVariants
			return false
		}
		r.ambiguities = append(r.ambiguities, a)
	}
	return r.current&r.bit(a) != 0
}

// withinBudget reports whether the request is short enough to be matched with n ambiguities.
func (q *matcher) withinBudget(n int) bool {
	return n <= maxAmbiguities && normalize.WithinBudget(q.Path, n) && q.size() <= maxReadBytes>>n
}

var errTooManyVariants = fmt.Errorf("%w: it is too ambiguous: "+
	"send a plain path, and each header once", ErrRequest)

// size returns the bytes of the target and the headers.
func (q *matcher) size() int {
	if q.bytes > 0 {
		return q.bytes
	}
	q.bytes = len(q.Path) + len(q.rawQuery)
	for name, lines := range q.Header {
		for _, line := range lines {
			q.bytes += len(name) + len(line)
		}
	}
	return q.bytes
}

// oneOf returns the current variant's choice among the different values of a header, cookie or field. Some applications
// take the first value, and others the last.
func (q *matcher) oneOf(kind, name string, values []string) string {
	if len(values) == 0 {
		return ""
	}
	if len(values) > 2 {
		q.readErr = fmt.Errorf("%w: the %s %q has more than two values: send one", ErrRequest, kind, name)
	}
	if len(values) == 2 && q.assumes(ambiguity(kind+" "+name)) {
		return values[1]
	}
	return values[0]
}

// appendDistinct collects different values for oneOf. It stops at three, because oneOf rejects that many.
func appendDistinct(values []string, value string) []string {
	if len(values) > 2 || slices.Contains(values, value) {
		return values
	}
	return append(values, value)
}

// highestPathCost returns the highest cost of the path over all its variants.
func (q *matcher) highestPathCost(cost func(path string) int64) (highest int64, err error) {
	q.variants = variants{}
	q.readErr = nil
	for more := true; more; more = q.variants.next() {
		highest = max(highest, cost(q.path()))
		for _, uncleaned := range q.variants.path.uncleaned {
			highest = max(highest, cost(uncleaned))
		}
	}
	q.variants = variants{}
	return highest, q.readErr
}
