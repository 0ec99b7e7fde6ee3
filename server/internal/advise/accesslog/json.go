package accesslog

import (
	"bytes"
	"encoding/json"
	"strings"
)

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

// find returns the value at a path that begins with the name of the current member, or nil.
func (o *object) find(path string) []byte {
	n := len(o.name)
	beforeDot := n < len(path) && path[n] == '.'
	fits := n == len(path) || beforeDot
	if !fits || !bytes.EqualFold(o.name, []byte(path[:n])) {
		return nil
	}
	if n == len(path) {
		return o.value
	}
	return lookup(o.value, path[n+1:])
}

// lookup returns the value at a path in an object, or nil.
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

// text returns a string without its escapes, or a number as it is written. Of a list it takes the first element, or
// with join all of them, as HTTP joins a repeated header. It returns nil for an object.
func text(value []byte, join bool) []byte {
	if len(value) > 0 && value[0] == '[' {
		var all []string
		if join && bytes.Contains(value, []byte(`",`)) && json.Unmarshal(value, &all) == nil {
			return []byte(strings.Join(all, ", "))
		}
		value = skipSpace(value[1:])
		value = value[:valueLength(value)]
	}
	if len(value) == 0 || value[0] == '{' {
		return nil
	}
	if string(value) == "null" {
		return value[:0]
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
