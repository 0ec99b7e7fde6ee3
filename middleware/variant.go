package middleware

import (
	"fmt"
	"slices"

	"github.com/jatah-io/jatah/internal/normalize"
)

// A question is a point on which applications normalize requests differently, such as whether /LOGIN is /login. A
// variant of a request answers each question with yes or no. Conditions and key parts raise a question only if the
// answer matters, so nearly all requests have a single variant.
type question = normalize.Question

// Package normalize has the questions that change the path itself.
const (
	ignoresCase   question = "ignores case"  // Express, ASP.NET
	ignoresSuffix question = "ignores .json" // Rails
	addsSlash     question = "adds a slash"  // most routers
	raisesMethod  question = "takes post"    // Flask
	obeysOverride question = "obeys _method" // Rails, Laravel, and middleware for most frameworks
)

// maxQuestions bounds the work for one request. Legitimate requests raise two or three.
const maxQuestions = 5

// maxReadBytes bounds the size of the target and the headers, times the number of variants.
const maxReadBytes = 256 << 10

// variants iterates over the variants of a request. The zero value is the first variant, which answers no to all.
type variants struct {
	questions []question // in the order in which they were first asked
	current   int        // bit i is the answer to question i

	path, exemptPath knownPath // in the current variant; see Request.exempting
}

// choose makes a variant the current one.
func (r *variants) choose(variant int) { *r = variants{questions: r.questions, current: variant} }

// next goes to the next variant. A new question gets a higher bit than all before it, so no variant is missed.
func (r *variants) next() bool {
	r.choose(r.current + 1)
	return r.current < 1<<len(r.questions)
}

// bit returns the bit of a question, or 0 if it was not asked.
func (r *variants) bit(about question) int {
	if i := slices.Index(r.questions, about); i >= 0 {
		return 1 << i
	}
	return 0
}

// suppose returns the current variant's answer to a question.
func (q *Request) suppose(about question) bool {
	r := &q.variants
	if r.bit(about) == 0 {
		if !q.affords(len(r.questions) + 1) {
			q.unclear = errTooManyVariants
			return false
		}
		r.questions = append(r.questions, about)
	}
	return r.current&r.bit(about) != 0
}

// affords reports whether the request is short enough for that many questions.
func (q *Request) affords(questions int) bool {
	return questions <= maxQuestions && normalize.Affords(q.Path, questions) && q.size() <= maxReadBytes>>questions
}

var errTooManyVariants = fmt.Errorf("%w: it is too ambiguous: "+
	"send a plain path, and each header once", ErrRequest)

// size returns the bytes of the target and the headers.
func (q *Request) size() int {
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
func (q *Request) oneOf(kind, name string, values []string) string {
	if len(values) == 0 {
		return ""
	}
	if len(values) > 2 {
		q.unclear = fmt.Errorf("%w: the %s %q has more than two values: send one", ErrRequest, kind, name)
	}
	if len(values) == 2 && q.suppose(question(kind+" "+name)) {
		return values[1]
	}
	return values[0]
}

// appendNew collects different values for oneOf. It stops at three, because oneOf rejects that many.
func appendNew(values []string, value string) []string {
	if len(values) > 2 || slices.Contains(values, value) {
		return values
	}
	return append(values, value)
}

// highest returns the highest cost of the path over all its variants.
func (q *Request) highest(cost func(path string) int64) (most int64, err error) {
	q.variants = variants{}
	q.unclear = nil
	for more := true; more; more = q.variants.next() {
		most = max(most, cost(q.path()))
	}
	q.variants = variants{}
	return most, q.unclear
}
