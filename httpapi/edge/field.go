package edge

import (
	"bytes"
	"encoding/json"
	"io"
	"mime"
	"mime/multipart"
	"net/url"
	"slices"
	"strings"
)

// Field locates a value in a request. Make it with [Query] or [Body], and turn it into a cost with Per or Table.
//
// Names are matched without regard to case, as in encoding/json and many frameworks. If your handler reads both the
// query and the form, combine both fields with [Max].
type Field struct {
	name  string
	path  []string
	body  bool
	bound int64
}

// Query is a field of the query.
func Query(name string) Field { return Field{name: name} }

// BodyBytes is how much of a body is read to find a field, unless Field.Within says otherwise.
const BodyBytes = 64 << 10

// Body is a field of a JSON body, such as "options.rows", or the form field with that whole name. Array elements are
// added up, so "queries.rows" is the sum over all queries. Any other kind of body gets 400.
//
// The edge reads up to [BodyBytes] before it decides. The handler gets the body unchanged. A longer body is not
// searched, because its unread part could repeat the field. A compressed body is not searched either. Forward auth and
// gRPC have no body.
func Body(path string) Field {
	f := Field{name: path, body: true, bound: BodyBytes}
	if path != "" {
		f.path = strings.Split(path, ".")
	}
	return f
}

// Within sets the most bytes to read from a body. It ignores a value below 1.
func (f Field) Within(n int64) Field {
	if n > 0 {
		f.bound = n
	}
	return f
}

// reading is the result of looking for a field.
type reading struct {
	cost   int64
	found  bool
	odd    bool // the field is present but unreadable
	unseen bool // the body cannot be searched
}

// larger keeps the more expensive reading of a repeated field.
func (r *reading) larger(o reading) {
	r.cost, r.found, r.odd, r.unseen = max(r.cost, o.cost), r.found || o.found, r.odd || o.odd, r.unseen || o.unseen
}

// plus adds the reading of another element.
func (r *reading) plus(o reading) {
	r.cost, r.found, r.odd = saturating(r.cost, o.cost), r.found || o.found, r.odd || o.odd
}

// leaf returns the cost of a value. ok is false if the value is unreadable.
type leaf func(text string) (cost int64, ok bool)

func (l leaf) of(text string) reading {
	cost, ok := l(text)
	return reading{cost: cost, found: true, odd: !ok}
}

func (f Field) read(q *Request, l leaf) reading {
	if !f.body {
		return f.ofPairs(q.rawQuery, l)
	}
	return f.ofBody(q, l)
}

// ofPairs reads a query or a form. Like some servers, it also splits at semicolons and reads pairs that net/url skips.
func (f Field) ofPairs(raw string, l leaf) (r reading) {
	for raw != "" {
		pair, rest := raw, ""
		if i := strings.IndexAny(raw, "&;"); i >= 0 {
			pair, rest = raw[:i], raw[i+1:]
		}
		raw = rest
		name, value, _ := strings.Cut(pair, "=")
		if !strings.EqualFold(name, f.name) {
			if !strings.ContainsAny(name, "%+ [") {
				continue
			}
			if s, err := url.QueryUnescape(name); err != nil || !f.isNamed(s) {
				continue
			}
		}
		text, err := url.QueryUnescape(value)
		if err != nil {
			r.larger(reading{found: true, odd: true})
			continue
		}
		r.larger(l.of(text))
	}
	return r
}

// isNamed reports whether name means the field. rows[] and rows[0] mean rows in some frameworks.
func (f Field) isNamed(name string) bool {
	name = strings.TrimSpace(name)
	if i := strings.IndexByte(name, '['); i > 0 && strings.EqualFold(name[:i], f.name) {
		return true
	}
	return strings.EqualFold(name, f.name)
}

func (f Field) ofBody(q *Request, l leaf) (r reading) {
	if !q.served {
		return reading{unseen: true}
	}
	// A handler before the edge may have read a form already.
	for name, values := range q.HTTP.PostForm {
		if f.isNamed(name) {
			for _, text := range values {
				r.larger(l.of(text))
			}
		}
	}
	if r.found {
		return r
	}
	data, whole := q.peek(f.bound)
	encoded := slices.ContainsFunc(q.Header.Values("Content-Encoding"), func(s string) bool {
		return !strings.EqualFold(strings.TrimSpace(s), "identity")
	})
	switch {
	case !whole || encoded && len(data) > 0:
		return reading{unseen: true}
	case len(data) == 0:
		return reading{}
	}
	kind, params, _ := mime.ParseMediaType(q.Header.Get("Content-Type"))
	switch kind {
	case "multipart/form-data":
		r = f.ofParts(data, params["boundary"], l)
	case "application/x-www-form-urlencoded":
		r = f.ofPairs(string(data), l)
	default:
		return f.ofJSON(data, json.Valid(data), l)
	}
	// Many handlers decode the first JSON value, whatever the Content-Type says. So look for JSON in a form too.
	data = bytes.TrimLeft(bytes.TrimPrefix(data, bom), " \t\r\n")
	if len(data) > 0 && (data[0] == '{' || data[0] == '[') {
		var first json.RawMessage
		err := json.NewDecoder(bytes.NewReader(data)).Decode(&first)
		r.larger(f.ofJSON(first, err == nil, l))
	}
	return r
}

var bom = []byte("\xef\xbb\xbf")

func (f Field) ofJSON(data []byte, valid bool, l leaf) reading {
	if !valid {
		return reading{odd: true}
	}
	w := walk{b: data}
	return w.value(f.path, l)
}

// ofParts reads a multipart form.
func (f Field) ofParts(data []byte, boundary string, l leaf) (r reading) {
	parts := multipart.NewReader(bytes.NewReader(data), boundary)
	for {
		p, err := parts.NextPart()
		if err == io.EOF {
			return r
		}
		var text []byte
		if err == nil {
			text, err = io.ReadAll(p)
		}
		switch {
		case err != nil:
			return reading{odd: true}
		case f.isNamed(p.FormName()):
			r.larger(l.of(string(text)))
		}
	}
}

// Part uses the field as a key part, such as the user name of a login. It ignores case and surrounding spaces. The
// client chooses the value, so the rule should count the address too. Requests with a missing, repeated or unreadable
// field share one key.
func (f Field) Part() Part {
	return func(q *Request) (string, bool) {
		var values []string
		r := f.read(q, func(text string) (int64, bool) {
			values = append(values, folded(text))
			return 0, true
		})
		if len(values) != 1 || values[0] == "" || r.odd || r.unseen {
			return "?", true
		}
		return values[0], true
	}
}
