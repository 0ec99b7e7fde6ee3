package httpapi

import (
	"cmp"
	"context"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/httpapi/internal/httpserver"
)

const maxBody = httpserver.MaxBody

// initialBodyBuffer is the first buffer size for a body. The buffer grows as bytes arrive, so a large Content-Length
// alone takes no memory.
const initialBodyBuffer = 1 << 10

// readBody reads a JSON body into s.in. It does not rely on Content-Length.
func readBody(r *http.Request, s *scratch) *problem {
	if p := checkType(r.Header); p != nil {
		return p
	}
	if r.ContentLength > maxBody {
		return tooLarge()
	}
	return s.read(r.Context(), r.Body)
}

// read fills s.in with a body, which counts against the memory of the request's connection.
func (s *scratch) read(ctx context.Context, body io.Reader) *problem {
	s.in = s.in[:0]
	memory := httpserver.MemoryOf(ctx)
	for {
		size := cap(s.in)
		if len(s.in) == size {
			size = min(max(initialBodyBuffer, 2*size), maxBody+1)
		}
		if memory.Reserve(s.size()+bodyWeight*(size-cap(s.in))) != nil {
			return overloaded()
		}
		if size > cap(s.in) {
			s.in = append(make([]byte, 0, size), s.in...)
		}
		n, err := memory.Read(body, s.in[len(s.in):size])
		s.in = s.in[:len(s.in)+n]
		switch {
		case len(s.in) > maxBody:
			return tooLarge()
		case err == io.EOF: //nolint:errorlint // only a bare io.EOF is the proper end of a body
			return nil
		case err != nil:
			early := badBody("The body was truncated after %d bytes; send the request again.", len(s.in))
			return cmp.Or(reserve(ctx, s.size()), early)
		}
	}
}

func tooLarge() *problem {
	return &problem{slug: "body-too-large", status: http.StatusRequestEntityTooLarge,
		detail: "The body is larger than 1 MiB (1048576 bytes); send smaller batches."}
}

// checkType rejects a body that is declared to be something else than JSON.
func checkType(head http.Header) *problem {
	types := head["Content-Type"]
	if len(types) == 0 || types[0] == "" || types[0] == "application/json" {
		return nil
	}
	media, _, err := mime.ParseMediaType(types[0])
	hasSuffix := strings.HasPrefix(media, "application/") && strings.HasSuffix(media, "+json")
	if err == nil && (media == "application/json" || hasSuffix) {
		return nil
	}
	return &problem{
		slug: "not-json", status: http.StatusUnsupportedMediaType,
		detail: "The Content-Type is " + quote(types[0]) +
			"; send application/json, or none (with curl: --json instead of -d).",
	}
}

// parseStatus reads the values of a parameter as one HTTP status. It returns 0 if they are anything else.
func parseStatus(given []string) int {
	if len(given) != 1 || len(given[0]) != 3 {
		return 0
	}
	code, _ := strconv.Atoi(given[0]) // 0 after an error
	return code
}

// denyStatus reads the query of a decision: the status of a denial.
func denyStatus(r *http.Request) (int, *problem) {
	const name = "deny_status"
	if r.URL.RawQuery == "" {
		return http.StatusTooManyRequests, nil
	}
	q := readQuery(r, name)
	if q.bad != nil || !q.Has(name) {
		return http.StatusTooManyRequests, q.bad
	}
	code := parseStatus(q.Values[name])
	if class := code / 100; class != 2 && class != 4 {
		return 0, badQuery(name,
			"deny_status must be one status from 200 to 299 or from 400 to 499, for example 200 or 403.")
	}
	return code, nil
}

// query reads the parameters of a URL, and keeps the first problem that it finds.
type query struct {
	url.Values
	bad *problem
}

// readQuery parses the query, and rejects parameters that are not known.
func readQuery(r *http.Request, known ...string) *query {
	values, err := url.ParseQuery(r.URL.RawQuery)
	q := &query{Values: values}
	if err != nil {
		q.fail("", "The query cannot be read: %v; escape special characters with %%.", err)
	}
	for name := range values {
		switch {
		case len(known) == 0:
			q.fail(name, "There is no parameter %s; this call takes none.", quote(name))
		case !slices.Contains(known, name):
			q.fail(name, "There is no parameter %s; this call accepts %s.", quote(name), strings.Join(known, ", "))
		}
		if q.bad != nil {
			break
		}
	}
	return q
}

// noQuery rejects any parameter.
func noQuery(r *http.Request) *problem {
	if r.URL.RawQuery == "" {
		return nil
	}
	return readQuery(r).bad
}

// noIdempotencyKey rejects the header Idempotency-Key, because ignoring it would let the caller believe that a retry is
// safe. Forward auth must not call this function: there the header is the visitor's, and is meant for the backend.
func noIdempotencyKey(r *http.Request) *problem {
	if r.Header["Idempotency-Key"] == nil {
		return nil
	}
	return &problem{slug: "bad-idempotency-key", status: http.StatusBadRequest, field: "Idempotency-Key",
		detail: "Nothing was counted. Jatah does not deduplicate retries, so it rejects the header Idempotency-Key. " +
			"Remove the header, and do not repeat a call whose response was lost, because that call may have counted."}
}

func (q *query) fail(name, format string, args ...any) {
	if q.bad == nil {
		q.bad = badQuery(name, format, args...)
	}
}

// optional returns the single value of a parameter, or "".
func (q *query) optional(name string) string {
	if n := len(q.Values[name]); n > 1 {
		q.fail(name, "%s appears %d times; send it once.", name, n)
	}
	return q.Get(name)
}

// flag returns a parameter that is true or false. The default is false.
func (q *query) flag(name string) bool {
	text := q.optional(name)
	if text != "true" && text != "false" && text != "" {
		q.fail(name, "%s must be true or false.", name)
	}
	return text == "true"
}

// required returns the single value of a parameter, which must not be empty.
func (q *query) required(name string) string {
	if q.Get(name) == "" {
		q.fail(name, "%s is missing; add ?%s=... to the URL.", name, name)
	}
	return q.optional(name)
}

// number returns an optional parameter, which must be an integer from lowest to highest.
func (q *query) number(name string, lowest, highest, fallback int) int {
	given := q.optional(name)
	if given == "" {
		return fallback
	}
	n, err := strconv.Atoi(given)
	if err != nil || n < lowest || n > highest {
		q.fail(name, "%s must be a whole number from %d to %d.", name, lowest, highest)
	}
	return n
}

// key returns the parts of the required parameter key.
func (q *query) key() []string {
	if !q.Has("key") {
		q.fail("key", "key is missing; add &key=... to the URL, and repeat it for each part of an array.")
	}
	return q.Values["key"]
}
