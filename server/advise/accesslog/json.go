package accesslog

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"time"
)

// parseJSON reads a line of Caddy or of Traefik. The two have no name in common that matters here.
func (p *parser) parseJSON(line []byte, r *record) bool {
	var took time.Duration
	var ts []byte
	var hasSize bool
	o := object{rest: line}
	for o.next() {
		switch string(o.name) {
		case "request":
			readCaddyRequest(o.value, r)
		case "ts":
			ts = o.value
		case "size":
			hasSize = true
		case "duration":
			took = seconds(o.value)
		case "user_id", "ClientUsername":
			r.account = text(o.value)
		case "status", "DownstreamStatus":
			r.status = max(number(o.value), 0)
		case "ClientHost":
			r.address = text(o.value)
		case "RequestMethod":
			r.method = text(o.value)
		case "RequestPath":
			r.target = text(o.value)
		case "request_X-Forwarded-For":
			r.forwarded = text(o.value)
		case "StartUTC", "StartLocal":
			if r.time.IsZero() {
				readTime(text(o.value), r)
			}
		}
		if p.field != "" && r.field == nil {
			r.field = o.find(p.field)
		}
	}
	if !o.closed || len(r.address) == 0 {
		return false
	}
	if !r.time.IsZero() {
		r.format = "Traefik"
		// Behind a proxy that it trusts, Traefik logs the whole of X-Forwarded-For as the client.
		r.address, _, _ = cut(r.address, ',')
		return true
	}
	r.format = "Caddy"
	readCaddyTime(ts, r)
	if !r.coarse {
		r.time = r.time.Add(-took)
	}
	// Caddy logs a failed request twice. The line of its error log has no "size".
	return hasSize
}

func readCaddyRequest(request []byte, r *record) {
	o := object{rest: request}
	for o.next() {
		switch string(o.name) {
		case "client_ip": // differs from remote_ip behind a proxy that Caddy trusts
			r.address = text(o.value)
		case "remote_ip", "remote_addr":
			if r.address == nil {
				r.address = text(o.value)
			}
		case "method":
			r.method = text(o.value)
		case "uri":
			r.target = text(o.value)
		case "headers":
			r.forwarded = lookup(o.value, "X-Forwarded-For")
		}
	}
}

// readCaddyTime reads seconds since 1970, or a string.
func readCaddyTime(ts []byte, r *record) {
	if len(ts) > 0 && ts[0] == '"' {
		readTime(text(ts), r)
		return
	}
	s, err := strconv.ParseFloat(string(ts), 64)
	if err == nil && s > 0 && s < float64(latest.Unix()) {
		r.time = time.UnixMicro(int64(math.Round(s * 1e6)))
	}
}

// readTime reads RFC 3339, also without the colon in the zone. It leaves the zero time for anything else.
func readTime(stamp []byte, r *record) {
	if err := r.time.UnmarshalText(stamp); err != nil {
		r.time, _ = time.Parse("2006-01-02T15:04:05Z0700", string(stamp))
	}
	r.coarse = bytes.IndexByte(stamp, '.') < 0
}

// seconds reads the duration of a request. It returns 0 unless that is a number of seconds below an hour.
func seconds(value []byte) time.Duration {
	s, err := strconv.ParseFloat(string(value), 64)
	if err == nil && s > 0 && s < 3600 {
		return time.Duration(math.Round(s*1e6)) * time.Microsecond
	}
	return 0
}

// object walks over the members of a JSON object. It does not check the values that it skips.
// Package encoding/json would take several times as long as all the rest of a run.
type object struct {
	rest        []byte
	name, value []byte // of the current member, as they stand in the line
	begun       bool
	closed      bool // the walk has reached the closing brace
}

func (o *object) next() bool {
	b := skipSpace(o.rest)
	if len(b) == 0 {
		return false
	}
	opener := byte('{')
	if o.begun {
		opener = ','
	}
	if b[0] != opener {
		o.closed = b[0] == '}' && len(b) == 1
		return false
	}
	o.begun = true
	name, b, _ := quoted(skipSpace(b[1:]))
	b = skipSpace(b)
	if len(b) == 0 || b[0] != ':' {
		return false
	}
	b = skipSpace(b[1:])
	n := valueLength(b)
	o.name = name
	o.value = b[:n]
	o.rest = b[n:]
	return n > 0
}

// find returns the text at a path that begins with the name of the current member, or nil.
func (o *object) find(path string) []byte {
	n := len(o.name)
	beforeDot := n < len(path) && path[n] == '.'
	fits := n == len(path) || beforeDot
	if !fits || !bytes.EqualFold(o.name, []byte(path[:n])) {
		return nil
	}
	if n == len(path) {
		return text(o.value)
	}
	return lookup(o.value, path[n+1:])
}

// lookup returns the text at a path in an object, or nil.
func lookup(value []byte, path string) []byte {
	o := object{rest: value}
	for o.next() {
		if found := o.find(path); found != nil {
			return found
		}
	}
	return nil
}

// valueLength returns the length of the JSON value that begins b, or 0 if the value has no end.
func valueLength(b []byte) int {
	depth := 0
	for i := 0; i < len(b); i++ {
		switch b[i] {
		case '"':
			s, _, ok := quoted(b[i:])
			if !ok {
				return 0
			}
			i += len(s) + 1
		case '{', '[':
			depth++
		case '}', ']':
			if depth == 0 {
				return i
			}
			depth--
		case ',', ' ':
			if depth == 0 {
				return i
			}
		}
	}
	return 0
}

// text returns a string without its escapes, or a number as it is written. Of a list it takes the first element.
// It returns nil for null and for an object.
func text(value []byte) []byte {
	if len(value) > 0 && value[0] == '[' {
		value = skipSpace(value[1:])
		value = value[:valueLength(value)]
	}
	if len(value) == 0 || value[0] == '{' || string(value) == "null" {
		return nil
	}
	s, _, ok := quoted(value)
	if !ok {
		return value
	}
	if bytes.IndexByte(s, '\\') < 0 {
		return s
	}
	var plain string
	if err := json.Unmarshal(value, &plain); err != nil {
		return s
	}
	return []byte(plain)
}
