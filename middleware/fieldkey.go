package middleware

import (
	"cmp"
	"context"
	"strings"
)

// keyField is a field of a request that is a part of a key.
type keyField struct {
	field  Field
	values []string // folded; the value in the field's own place comes first
	first  string   // the first value in lower case. Folding would turn a letter such as the final sigma into another.
	err    error
}

// KeyPart uses the field as a key part, such as the user name of a login. It ignores case and surrounding spaces. The
// client chooses the value, so the rule should count the address too. Let the handler read [Field.Value].
//
// If the query and the body have different values, the request counts for both. A field that is repeated in one of
// them, or cannot be read, gets 400. Requests without the field share one key.
func (f Field) Key() KeyPart {
	return func(q *Request) (string, bool) {
		k := q.keyField(f)
		if k == nil {
			k = f.readKey(q)
			q.fields = append(q.fields, k)
		}
		if k.err != nil {
			q.unclear = k.err
			return "?", true
		}
		return cmp.Or(q.oneOf("field", f.name, k.values), "?"), true
	}
}

// Value returns the value that [Field.Key] has counted, in lower case and without surrounding spaces. ctx is the
// context of a request inside the middleware. Value is "" if the field is missing, or if no rule has read it.
//
// A handler that looks up this value cannot be tricked into checking another account than the rule has counted.
func (f Field) Value(ctx context.Context) string {
	for v := FromContext(ctx); v != nil; v = FromContext(v.request.ctx) { // from the inner middleware to the outer
		if k := v.request.keyField(f); k != nil {
			return k.first
		}
	}
	return ""
}

// keyField returns what was read of a field, or nil.
func (q *Request) keyField(f Field) *keyField {
	for _, k := range q.fields {
		samePlace := k.field.name == f.name && k.field.body == f.body
		sameOptions := k.field.only == f.only && k.field.bound == f.bound
		if samePlace && sameOptions {
			return k
		}
	}
	return nil
}

func (f Field) readKey(q *Request) *keyField {
	k := &keyField{field: f}
	placed := false
	elsewhere := func(q *Request, l leaf) finding { return f.elsewhere(q, l, placed) }
	for _, look := range []func(*Request, leaf) finding{f.inPlace, elsewhere} {
		times, value := 0, ""
		r := look(q, func(text string) (int64, bool) {
			times++
			value = strings.ToLower(strings.TrimSpace(text))
			return 0, true
		})
		placed = r.certain
		bodyless := f.body && !q.hasHTTP // without the middleware, no client can show a field of the body
		hidden := r.unsearched && !bodyless
		if times > 1 || r.malformed || hidden {
			return &keyField{field: f, err: f.unreadable(r, "is a part of the key", "one value")}
		}
		if value != "" {
			k.first = cmp.Or(k.first, value)
			k.values = appendNew(k.values, folded(value))
		}
	}
	return k
}
