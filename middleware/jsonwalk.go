package middleware

import (
	"encoding/json"
	"strings"

	"github.com/jatah-io/jatah/internal/normalize"
)

// walk finds fields in valid JSON. encoding/json cannot report a repeated name without decoding every value.
type walk struct {
	b []byte
	i int
}

// value reads the next value and looks for the path in it.
func (w *walk) value(path []string, l leaf) (r finding) {
	switch c := w.peek(); {
	case c == '{':
		r.malformed = len(path) == 0
		for w.more('}') {
			name := w.text()
			w.accept(':')
			if len(path) > 0 && normalize.Same(path[0], name) {
				r.larger(w.value(path[1:], l).certainIf(name == path[0]))
			} else {
				w.skip()
			}
		}
	case c == '[':
		for w.more(']') {
			r.plus(w.value(path, l))
		}
	case len(path) > 0:
		w.skip()
	default:
		r = l.of(w.text())
	}
	return r
}

// peek is the next byte that is not a space.
func (w *walk) peek() byte {
	for w.b[w.i] == ' ' || w.b[w.i] == '\t' || w.b[w.i] == '\n' || w.b[w.i] == '\r' {
		w.i++
	}
	return w.b[w.i]
}

func (w *walk) accept(c byte) bool {
	if w.peek() != c {
		return false
	}
	w.i++
	return true
}

// more goes to the next member or element, or past the end of the object or array.
func (w *walk) more(end byte) bool {
	if w.accept(end) {
		return false
	}
	if !w.accept(',') {
		w.i++ // skips the opening bracket
		return !w.accept(end)
	}
	return true
}

// text reads a scalar. It unquotes a string and returns "" for null.
func (w *walk) text() string {
	w.peek()
	start := w.i
	w.skip()
	raw := w.b[start:w.i]
	if raw[0] == '"' {
		var s string
		_ = json.Unmarshal(raw, &s) // it is valid
		return s
	}
	if string(raw) == "null" {
		return ""
	}
	return string(raw)
}

// skip goes past a value.
func (w *walk) skip() {
	w.peek()
	for depth := 0; ; {
		switch w.b[w.i] {
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		case '"':
			for w.i++; w.b[w.i] != '"'; w.i++ {
				if w.b[w.i] == '\\' {
					w.i++
				}
			}
		default:
			if depth == 0 {
				w.literal()
				return
			}
		}
		w.i++
		if depth == 0 {
			return
		}
	}
}

// literal goes past a number, true, false or null.
func (w *walk) literal() {
	for w.i < len(w.b) && !strings.ContainsRune(" \t\r\n,]}", rune(w.b[w.i])) {
		w.i++
	}
}
