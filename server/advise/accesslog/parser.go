package accesslog

import (
	"bytes"
	"slices"
	"time"
)

const maxValue = 2048 // bytes of a string in an Entry

// Times outside these years are errors of a clock. They could also overflow a count of nanoseconds.
var (
	earliest = time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC)
	latest   = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)
)

// parser turns lines into entries. It finds the format of each line anew, so a log may change its format.
type parser struct {
	field    string
	sawField bool
	summary  Summary

	stamp     []byte // the last time of the combined format, which the next line often repeats
	stampTime time.Time
	packed    []byte
}

// record is a request whose values still point into its line.
type record struct {
	format  string
	time    time.Time
	coarse  bool
	status  int
	address []byte
	account []byte
	method  []byte
	target  []byte

	forwarded []byte
	field     []byte
}

// parse returns the request of a line that is not empty, or nil.
func (p *parser) parse(line []byte) *Entry {
	var r record
	var ok bool
	if line[0] == '{' {
		ok = p.parseJSON(line, &r)
	} else {
		ok = p.parseCombined(line, &r)
	}
	if !ok || r.time.Before(earliest) || r.time.After(latest) {
		return nil
	}
	if !slices.Contains(p.summary.Formats, r.format) {
		p.summary.Formats = append(p.summary.Formats, r.format)
	}
	e := p.entry(&r)
	p.sawField = p.sawField || e.Field != ""
	return e
}

// entry copies the values of r out of the line. They share one allocation.
func (p *parser) entry(r *record) *Entry {
	values := [...][]byte{withoutPort(r.address), r.account, r.method, pathOf(r.target), r.forwarded, r.field}
	var ends [len(values)]int
	p.packed = p.packed[:0]
	for i, v := range &values {
		if string(v) != "-" {
			p.packed = append(p.packed, v[:min(len(v), maxValue)]...)
		}
		ends[i] = len(p.packed)
	}
	s := string(p.packed)
	return &Entry{
		Time:      r.time.UTC(),
		Address:   s[:ends[0]],
		Account:   s[ends[0]:ends[1]],
		Method:    s[ends[1]:ends[2]],
		Path:      s[ends[2]:ends[3]],
		Forwarded: s[ends[3]:ends[4]],
		Field:     s[ends[4]:],
		Status:    r.status,
		Coarse:    r.coarse,
	}
}

// withoutPort returns the host of 192.0.2.1:80 or [2001:db8::1]:80, and any other address as it is.
func withoutPort(address []byte) []byte {
	if len(address) > 0 && address[0] == '[' {
		host, _, _ := cut(address[1:], ']')
		return host
	}
	host, port, _ := cut(address, ':')
	if len(host) > 0 && number(port) >= 0 {
		return host
	}
	return address
}

// pathOf returns the path of a request target, which may be a whole URL.
func pathOf(target []byte) []byte {
	path, _, _ := cut(target, '?')
	if len(path) == 0 || path[0] == '/' {
		return path
	}
	_, rest, isURL := bytes.Cut(path, []byte("://"))
	if !isURL {
		return path
	}
	if slash := bytes.IndexByte(rest, '/'); slash >= 0 {
		return rest[slash:]
	}
	return []byte("/")
}

// number returns the value of one to five digits, or -1.
func number(digits []byte) int {
	if len(digits) == 0 || len(digits) > 5 {
		return -1
	}
	n := 0
	for _, c := range digits {
		if c < '0' || c > '9' {
			return -1
		}
		n = n*10 + int(c-'0')
	}
	return n
}

// cut is bytes.Cut for one byte.
func cut(b []byte, separator byte) (before, after []byte, found bool) {
	i := bytes.IndexByte(b, separator)
	if i < 0 {
		return b, nil, false
	}
	return b[:i], b[i+1:], true
}

// quoted splits b after the string in double quotes that begins it. The text keeps its backslashes.
func quoted(b []byte) (text, rest []byte, ok bool) {
	if len(b) == 0 || b[0] != '"' {
		return nil, nil, false
	}
	for i := 1; i < len(b); i++ {
		switch b[i] {
		case '"':
			return b[1:i], b[i+1:], true
		case '\\':
			i++
		}
	}
	return nil, nil, false
}

func skipSpace(b []byte) []byte {
	for len(b) > 0 && b[0] <= ' ' {
		b = b[1:]
	}
	return b
}
