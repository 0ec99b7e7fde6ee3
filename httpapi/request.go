package httpapi

import (
	"cmp"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// MaxBody is the largest request body that is read, in bytes.
const MaxBody = 1 << 20

// firstRead is the first buffer size for a body. The buffer grows as bytes arrive, so a large Content-Length alone
// takes no memory.
const firstRead = 1 << 10

// readBody reads the body into s.in. It does not rely on Content-Length.
func readBody(r *http.Request, s *scratch) *problem {
	s.in = s.in[:0]
	if r.ContentLength > MaxBody {
		return tooLarge()
	}
	e := exchangeOf(r.Context())
	for {
		size := cap(s.in)
		if len(s.in) == size {
			size = min(max(firstRead, 2*size), MaxBody+1)
		}
		if p := e.reserve(s.size() + bodyWeight*(size-cap(s.in))); p != nil {
			return p
		}
		if size > cap(s.in) {
			s.in = append(make([]byte, 0, size), s.in...)
		}
		n, err := e.read(r.Body, s.in[len(s.in):size])
		s.in = s.in[:len(s.in)+n]
		switch {
		case len(s.in) > MaxBody:
			return tooLarge()
		case err == io.EOF: //nolint:errorlint // only a bare io.EOF is the proper end of a body
			return nil
		case err != nil:
			early := badBody("The body ended early, after %d bytes: send it whole.", len(s.in))
			return cmp.Or(e.reserve(s.size()), early)
		}
	}
}

func tooLarge() *problem {
	return &problem{slug: "body-too-large", status: http.StatusRequestEntityTooLarge,
		detail: "The body is larger than 1 MiB (1048576 bytes); send smaller batches."}
}

// checkType refuses a body that is declared to be something else than JSON.
func checkType(head http.Header) *problem {
	types := head["Content-Type"]
	if len(types) == 0 || types[0] == "" || types[0] == "application/json" {
		return nil
	}
	media, _, err := mime.ParseMediaType(types[0])
	if err == nil && isJSON(media) {
		return nil
	}
	return &problem{
		slug: "not-json", status: http.StatusUnsupportedMediaType,
		detail: "The Content-Type is " + quote(types[0]) +
			"; send application/json, or none (with curl: --json instead of -d).",
	}
}

func isJSON(media string) bool {
	hasSuffix := strings.HasPrefix(media, "application/") && strings.HasSuffix(media, "+json")
	return media == "application/json" || hasSuffix
}

// parseStatus reads the values of a parameter as one HTTP status. It returns 0 if they are anything else.
func parseStatus(given []string) int {
	if len(given) != 1 || len(given[0]) != 3 {
		return 0
	}
	code, err := strconv.Atoi(given[0])
	if err != nil {
		return 0
	}
	return code
}

// denyStatus reads the query of a decision: the status of a denial.
func denyStatus(r *http.Request) (int, *problem) {
	const name = "deny_status"
	if r.URL.RawQuery == "" {
		return http.StatusTooManyRequests, nil
	}
	query, p := readQuery(r, name)
	if p != nil {
		return 0, p
	}
	given, ok := query[name]
	if !ok {
		return http.StatusTooManyRequests, nil
	}
	code := parseStatus(given)
	if class := code / 100; class != 2 && class != 4 {
		return 0, badQuery(name,
			"deny_status must be one status from 200 to 299 or from 400 to 499, for example 200 or 403.")
	}
	return code, nil
}

// readQuery parses the query and refuses unknown parameters.
func readQuery(r *http.Request, known ...string) (url.Values, *problem) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, badQuery("", "The query cannot be read: %v; escape special characters with %%.", err)
	}
	for name := range query {
		if !slices.Contains(known, name) {
			if len(known) == 0 {
				return nil, badQuery(name, "There is no parameter %s; this call takes none.", quote(name))
			}
			return nil, badQuery(name, "There is no parameter %s; this call knows %s.", quote(name),
				strings.Join(known, ", "))
		}
	}
	return query, nil
}

// oneOf returns the single value of a parameter that must be there.
func oneOf(query url.Values, name string) (string, *problem) {
	switch v := query[name]; {
	case len(v) == 0 || v[0] == "":
		return "", badQuery(name, "%s is missing; add ?%s=... to the URL.", name, name)
	case len(v) > 1:
		return "", badQuery(name, "%s appears %d times; send it once.", name, len(v))
	default:
		return v[0], nil
	}
}

// numberIn returns the value of an optional parameter, which must be a whole number from least to most.
func numberIn(query url.Values, name string, least, most, fallback int) (int, *problem) {
	if !query.Has(name) {
		return fallback, nil
	}
	given, p := oneOf(query, name)
	if p != nil {
		return 0, p
	}
	n, err := strconv.Atoi(given)
	if err != nil || n < least || n > most {
		return 0, badQuery(name, "%s must be a whole number from %d to %d.", name, least, most)
	}
	return n, nil
}
