package middleware

import (
	"cmp"
	"errors"
	"reflect"
	"slices"

	"github.com/jatah-io/jatah/internal/normalize"
)

// A term describes a condition, key part, cost or account source, so that New can check a rule.
//
// All of these are plain functions, so that applications can write their own. This package's constructors return a
// method value of a term. New recognizes the method by its code pointer and asks it for the term, so it never calls an
// application's function. A rule then keeps the term's inner function, and requests do not pay for the indirection.
type term struct {
	kind   termKind
	values []string // paths, methods, or the name of a header or cookie; one of them must match
	equals *string  // the value that a header must have; nil: any
	terms  []*term  // the operands of isNot and isAny
	free   bool     // a cost that is always 0
	err    error    // why the constructor's arguments are invalid

	// One of these is set.
	holds Condition
	part  KeyPart
	cost  Cost
	text  func(*Request) string
}

// termKind says what a term requires of a request.
type termKind int

const (
	unknown termKind = iota // the application's own function
	always
	hasAccount
	hasHeader
	hasCookie
	hasMethod
	hasPath
	isNot
	isAny
)

var errNilFunction = errors.New("a condition or a part of a key is nil: remove it")

func newTerm(kind termKind, check func(string) error, values ...string) *term {
	t := &term{kind: kind, values: values}
	for _, value := range values {
		t.err = cmp.Or(t.err, check(value))
	}
	return t
}

// answers reports whether q only asks for the term.
func (t *term) answers(q *Request) bool {
	if q == nil || q.asked == nil {
		return false
	}
	*q.asked = t
	return true
}

func (t *term) condition(q *Request) bool { return !t.answers(q) && t.holds(q) }

func (t *term) keyPart(q *Request) (string, bool) {
	if t.answers(q) {
		return "", false
	}
	return t.part(q)
}

func (t *term) price(q *Request) (int64, error) {
	if t.answers(q) {
		return 0, nil
	}
	return t.cost(q)
}

func (t *term) headerText(q *Request) string {
	if t.answers(q) {
		return ""
	}
	return t.text(q)
}

func sameCode(f, g any) bool { return reflect.ValueOf(f).Pointer() == reflect.ValueOf(g).Pointer() }

func termOfCondition(c Condition) *term {
	t := &term{holds: c}
	switch {
	case c == nil:
		t.err = errNilFunction
	case sameCode(c, t.condition):
		c(&Request{asked: &t})
	}
	return t
}

func termOfPart(p KeyPart) *term {
	t := &term{part: p}
	switch {
	case p == nil:
		t.err = errNilFunction
	case sameCode(p, t.keyPart):
		p(&Request{asked: &t})
	case sameCode(p, ByAccount):
		t.kind = hasAccount
	case sameCode(p, ByIP), sameCode(p, ByRoute), sameCode(p, ByMethod):
		t.kind = always
	}
	return t
}

func termOfCost(c Cost) *term {
	t := &term{cost: c}
	if sameCode(c, t.price) {
		_, _ = c(&Request{asked: &t})
	}
	return t
}

func termOfText(f func(*Request) string) *term {
	t := &term{text: f}
	if sameCode(f, t.headerText) {
		f(&Request{asked: &t})
	}
	return t
}

// check returns the first error in t and its operands.
func (t *term) check() error {
	isList := t.kind == hasPath || t.kind == hasMethod || t.kind == isAny
	if isList && len(t.values)+len(t.terms) == 0 {
		return errors.New("a call of Path, Method or Any has no arguments, so it matches nothing: add some")
	}
	err := t.err
	for _, inner := range t.terms {
		err = cmp.Or(err, inner.check())
	}
	return err
}

// usesAccount reports whether t depends on the account.
func (t *term) usesAccount() bool {
	return t.kind == hasAccount || slices.ContainsFunc(t.terms, (*term).usesAccount)
}

// implies reports whether every request that meets t also meets u. It is false if that is unknown.
func (t *term) implies(u *term) bool {
	switch {
	case u.kind == always, u.kind == hasPath && slices.Contains(u.values, "/*"):
		return true
	case t.kind == isAny:
		return every(t.terms, func(inner *term) bool { return inner.implies(u) })
	case u.kind == isAny:
		return slices.ContainsFunc(u.terms, t.implies)
	case t.kind != u.kind, t.kind == unknown:
		return false
	case t.kind == isNot:
		return u.terms[0].implies(t.terms[0])
	case u.equals != nil && (t.equals == nil || *t.equals != *u.equals):
		return false
	}
	literal := &Request{exempting: true}
	return every(t.values, func(value string) bool {
		return slices.ContainsFunc(u.values, func(wider string) bool {
			return wider == value || t.kind == hasPath && literal.under(wider, value)
		})
	})
}

// excludes reports whether no request meets both t and u. It is false if that is unknown.
func (t *term) excludes(u *term) bool {
	switch {
	case u.kind == isNot:
		return t.implies(u.terms[0])
	case u.kind == isAny:
		return every(u.terms, t.excludes)
	case t.kind != u.kind, t.kind != hasPath && t.kind != hasMethod:
		return false
	}
	return every(t.values, func(a string) bool {
		return !slices.ContainsFunc(u.values, func(b string) bool { return overlap(a, b) })
	})
}

// overlap reports whether some path matches both patterns. A method counts as a pattern of one element.
func overlap(a, b string) bool {
	for a != "/*" && b != "/*" && a+b != "" {
		var x, y string
		x, a, _ = cut(a)
		y, b, _ = cut(b)
		if x != "*" && y != "*" && !normalize.Same(x, y) {
			return false
		}
	}
	return true
}

func every[T any](list []T, holds func(T) bool) bool {
	return !slices.ContainsFunc(list, func(v T) bool { return !holds(v) })
}
