package middleware

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/url"
	"strings"

	"github.com/jatah-io/jatah/internal/normalize"
)

// Field locates a value in a request. Make it with [Query] or [Body], and turn it into a cost with Per or Table.
//
// Many handlers read the query and the body as one, as Request.FormValue does. So a field of the body is also looked
// for in the query, and a field of the query in a form or a JSON body. [Field.Only] turns that off. Names are matched
// without regard to case, as in encoding/json. In a form, user[name] also means user.name.
type Field struct {
	name  string
	path  []string
	body  bool
	only  bool
	bound int64
}

// Query is a field of the query. A form or JSON body that cannot be searched counts as with [Body], because it could
// repeat the field. The exception is a multipart upload whose query has the field.
func Query(name string) Field {
	f := Body(name)
	f.body = false
	return f
}

// BodyBytes is how much of a body is read to find a field, unless Field.Within says otherwise.
const BodyBytes = 64 << 10

// Body is a field of a JSON body, such as "options.rows", or the form field with that whole name. Array elements are
// added up, so "queries.rows" is the sum over all queries. Any other kind of body gets 400.
//
// The middleware reads up to [BodyBytes] before it decides. The handler gets the body unchanged. A longer body is not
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

// Only says that the application reads the field in its own place only. The middleware then ignores the body for a
// [Query], and the query for a [Body].
func (f Field) Only() Field {
	f.only = true
	return f
}

// finding is the result of looking for a field.
type finding struct {
	cost       int64
	found      bool
	certain    bool // every application finds the field, because it has its exact name and place
	malformed  bool // the field is present but unreadable
	unsearched bool // the body cannot be searched
}

// larger keeps the more expensive finding of a repeated field.
func (r *finding) larger(o finding) {
	r.cost = max(r.cost, o.cost)
	r.found = r.found || o.found
	r.certain = r.certain || o.certain
	r.malformed = r.malformed || o.malformed
	r.unsearched = r.unsearched || o.unsearched
}

// plus adds the finding of another element.
func (r *finding) plus(o finding) {
	o.cost = saturatingAdd(r.cost, o.cost)
	r.larger(o)
}

// certainIf returns the finding, which stays certain only if exact is true.
func (r finding) certainIf(exact bool) finding {
	r.certain = r.certain && exact
	return r
}

// leaf returns the cost of a value. ok is false if the value is unreadable.
type leaf func(text string) (cost int64, ok bool)

func (l leaf) of(text string) finding {
	cost, ok := l(text)
	return finding{cost: cost, found: true, certain: true, malformed: !ok}
}

// read looks for the field in the query and in the body.
func (f Field) read(q *Request, l leaf) finding {
	r := f.inPlace(q, l)
	r.larger(f.elsewhere(q, l, r.certain).certainIf(false))
	return r
}

// inPlace looks for the field where it belongs.
func (f Field) inPlace(q *Request, l leaf) finding {
	if f.body {
		return f.ofBody(q, q.bodyKind(), l)
	}
	return f.ofPairs(q.rawQuery, l)
}

// elsewhere looks for a field of the body in the query, and for a field of the query in a body with parameters.
// placed says that the field has been found where it belongs.
func (f Field) elsewhere(q *Request, l leaf, placed bool) finding {
	switch {
	case f.only:
		return finding{}
	case f.body:
		return f.ofPairs(q.rawQuery, l)
	}
	kind := q.parameterKind()
	if kind == "" {
		return finding{}
	}
	r := f.ofBody(q, kind, l)
	if r.malformed && !r.found { // the application's parser may be more lenient
		r = finding{unsearched: true}
	}
	// Honest uploads are long, and not all are well-formed. Request.FormValue prefers the query to an upload.
	if placed && q.hasHTTP && kind == multipartKind {
		r.unsearched = false
	}
	return r
}

// ofPairs reads a query or a form. Like some servers, it also splits at semicolons and reads pairs that net/url skips.
func (f Field) ofPairs(raw string, l leaf) (r finding) {
	for group := range strings.SplitSeq(raw, "&") {
		for pair := range strings.SplitSeq(group, ";") {
			escaped, value, _ := strings.Cut(pair, "=")
			name, err := url.QueryUnescape(escaped)
			if err != nil {
				name = escaped
			}
			if pair == "" || !f.isNamed(name) {
				continue
			}
			text, err := url.QueryUnescape(value)
			if err != nil {
				r.larger(finding{found: true, malformed: true})
				continue
			}
			r.larger(l.of(text).certainIf(name == f.name && pair == group))
		}
	}
	return r
}

// These replacers give the name of a form field as frameworks understand it.
var (
	dotted      = strings.NewReplacer("[", ".", "]", "")            // user[name] is user.name
	underscored = strings.NewReplacer("[", "_", ".", "_", " ", "_") // to PHP, user.name is user_name
)

// isNamed reports whether name means the field. rows[] and rows[0] mean rows in some frameworks.
func (f Field) isNamed(name string) bool {
	name = strings.TrimSpace(name)
	if !strings.ContainsAny(name, "[]. ") && !strings.Contains(f.name, "[") {
		return normalize.Same(f.name, name)
	}
	if normalize.Same(f.name, underscored.Replace(name)) {
		return true
	}
	want := normalize.Fold(dotted.Replace(f.name))
	have := normalize.Fold(dotted.Replace(strings.TrimLeft(name, "[")))
	indexed := strings.Contains(name, "[") && strings.HasPrefix(have, want+".")
	return have == want || indexed
}

// ofBody looks for the field in the body, which it reads as the given media type.
func (f Field) ofBody(q *Request, kind string, l leaf) (r finding) {
	if !q.hasHTTP {
		return finding{unsearched: true}
	}
	// A handler before the middleware may have read a form already.
	for name, values := range q.HTTP.PostForm {
		if f.isNamed(name) {
			for _, text := range values {
				r.larger(l.of(text).certainIf(name == f.name))
			}
		}
	}
	if r.found {
		return r
	}
	data, whole := q.peek(f.bound)
	switch {
	case whole && len(data) == 0:
		return finding{}
	case !whole || q.opaqueBody():
		return finding{unsearched: true}
	}
	switch kind {
	case multipartKind:
		_, params, _ := mime.ParseMediaType(q.Header.Get("Content-Type"))
		r = f.ofParts(data, params["boundary"], l)
	case formKind:
		r = f.ofPairs(string(data), l)
	default:
		return f.ofJSON(data, json.Valid(data), l).certainIf(strings.HasSuffix(kind, "json"))
	}
	// Many handlers decode the first JSON value, whatever the Content-Type says. So look for JSON in a form too.
	data = bytes.TrimLeft(bytes.TrimPrefix(data, bom), " \t\r\n")
	if bytes.HasPrefix(data, []byte("{")) || bytes.HasPrefix(data, []byte("[")) {
		var first json.RawMessage
		err := json.NewDecoder(bytes.NewReader(data)).Decode(&first)
		r.larger(f.ofJSON(first, err == nil, l).certainIf(false))
	}
	return r
}

var bom = []byte("\xef\xbb\xbf")

func (f Field) ofJSON(data []byte, valid bool, l leaf) finding {
	if !valid {
		return finding{malformed: true}
	}
	w := walk{b: data}
	return w.value(f.path, l)
}

// ofParts reads a multipart form.
func (f Field) ofParts(data []byte, boundary string, l leaf) (r finding) {
	parts := multipart.NewReader(bytes.NewReader(data), boundary)
	for {
		p, err := parts.NextPart()
		if err == io.EOF { //nolint:errorlint // a wrapped io.EOF means that the form was cut off
			return r
		}
		var text []byte
		if err == nil {
			text, err = io.ReadAll(p)
		}
		switch {
		case err != nil:
			r.malformed = true
			return r
		case f.isNamed(p.FormName()):
			r.larger(l.of(string(text)).certainIf(p.FormName() == f.name && p.FileName() == ""))
		}
	}
}

// unreadable returns the error for a field that cannot be read. purpose says what the field does.
func (f Field) unreadable(r finding, purpose, want string) error {
	where := "the query field"
	if f.body {
		where = "the field of the body"
	}
	if r.unsearched && !f.body {
		return fmt.Errorf("%w: %s %q %s, and the body could repeat it but cannot be searched: "+
			"send no such body, or let the rule read the query only", ErrRequest, where, f.name, purpose)
	}
	if r.unsearched {
		return fmt.Errorf("%w: %s %q %s, so the body must be uncompressed UTF-8 of at most %d bytes",
			ErrRequest, where, f.name, purpose, f.bound)
	}
	return fmt.Errorf("%w: %s %q %s and must be %s", ErrRequest, where, f.name, purpose, want)
}
