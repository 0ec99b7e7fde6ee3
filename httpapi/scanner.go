package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// scanner reads a JSON body in one pass and keeps the first problem. A fuzz test compares it with encoding/json.
//
// It is hand-written for speed, because clients send their takes in batches: with jsontext, a batch of 256 needs 23%
// more CPU time in the handler, and 15% more end to end. It keeps invalid UTF-8 and unpaired surrogates, because keys
// that differ only in those would otherwise share a counter.
type scanner struct {
	b   []byte   // the body
	i   int      // the offset of the next byte
	bad *problem // the first problem, or nil
}

// more reads what follows an element of an object or array: a comma, or the closing byte.
func (s *scanner) more(closing byte) bool {
	if s.accept(',') {
		return s.bad == nil
	}
	if !s.accept(closing) {
		s.malformed(`"," or "` + string(closing) + `"`)
	}
	return false
}

// text reads the value of a field that must be a string.
func (s *scanner) text(field, must string) []byte {
	c := s.peek()
	otherType := c != '"' && strings.IndexByte("{[tfn-0123456789", c) >= 0
	if otherType {
		s.fail(badField(field, "%s", must))
	}
	return s.str()
}

// boolean reads the value of a field that must be true or false.
func (s *scanner) boolean(field string) bool {
	s.peek()
	for _, word := range [...]string{"true", "false"} {
		if bytes.HasPrefix(s.b[s.i:], []byte(word)) {
			s.i += len(word)
			return word == "true"
		}
	}
	s.fail(badField(field, "%s must be true or false, written without quotes.", field))
	return false
}

// number reads the value of a field that must be a number, and returns it as it is written.
func (s *scanner) number(field, must string) []byte {
	first := s.peek()
	start := s.i
	onlyDigits := true
	for ; s.i < len(s.b); s.i++ {
		c := s.b[s.i]
		if '0' <= c && c <= '9' {
			continue
		}
		if !isNumberSymbol(c) {
			break
		}
		onlyDigits = false
	}
	text := s.b[start:s.i]
	plainInteger := onlyDigits && len(text) > 0 && first != '0' // the usual case needs no further check
	switch {
	case plainInteger || json.Valid(text):
	case strings.IndexByte(`"{[tfn`, first) >= 0: // a value of another type begins
		s.fail(badField(field, "%s", must))
	default:
		s.i = start
		s.malformed("a digit that begins a valid number")
	}
	return text
}

// isNumberSymbol reports whether c is one of the characters that a number may have beside its digits.
func isNumberSymbol(c byte) bool { return strings.IndexByte("-+.eE", c) >= 0 }

// str reads a string. The result is a part of the body if the string has no escapes.
func (s *scanner) str() (val []byte) {
	if !s.accept('"') {
		s.malformed("a string")
	}
	for s.bad == nil {
		rest := s.b[s.i:]
		n := 0 // bytes that stand for themselves
		for n < len(rest) && rest[n] != '"' && rest[n] != '\\' && rest[n] >= ' ' {
			n++
		}
		s.i += n
		switch {
		case n == len(rest):
			s.malformed("the end of a string")
		case rest[n] == '"':
			s.i++
			if val == nil {
				return rest[:n]
			}
			return append(val, rest[:n]...)
		case rest[n] == '\\':
			val = s.escape(append(val, rest[:n]...))
		default:
			s.malformed("the rest of a string (control characters must be escaped)")
		}
	}
	return nil
}

// escape reads a backslash and what follows it, and appends the meaning to val.
func (s *scanner) escape(val []byte) []byte {
	if r := unicodeEscape(s.b[s.i:]); r >= 0 {
		s.i += 6
		if pair := utf16.DecodeRune(r, unicodeEscape(s.b[s.i:])); pair != utf8.RuneError {
			r = pair
			s.i += 6
		}
		if utf16.IsSurrogate(r) { // Half a pair is no character, but it makes a key of its own.
			return append(val, byte(0xe0|r>>12), byte(0x80|r>>6&0x3f), byte(0x80|r&0x3f))
		}
		return utf8.AppendRune(val, r)
	}
	s.i++
	if s.i < len(s.b) {
		if i := strings.IndexByte(`"\/bfnrt`, s.b[s.i]); i >= 0 {
			s.i++
			return append(val, "\"\\/\b\f\n\r\t"[i])
		}
	}
	s.malformed(`an escape (one of "\/bfnrt, or u and four hexadecimal digits)`)
	return nil
}

// unicodeEscape is the number of the \uXXXX that b begins with, or -1.
func unicodeEscape(b []byte) rune {
	if len(b) >= 6 && string(b[:2]) == `\u` {
		if n, err := strconv.ParseUint(string(b[2:6]), 16, 16); err == nil {
			return rune(n)
		}
	}
	return -1
}

// skip passes over any value. Only bad bodies need it.
func (s *scanner) skip() {
	dec := json.NewDecoder(bytes.NewReader(s.b[s.i:]))
	if dec.Decode(new(json.RawMessage)) != nil {
		s.malformed("a JSON object")
	}
	s.i += int(dec.InputOffset())
}

// peek skips white space and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	for ; s.i < len(s.b); s.i++ {
		if c := s.b[s.i]; c > ' ' || !isSpace(c) { // the first test is only for speed
			return c
		}
	}
	return 0
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\n' || c == '\r' }

// accept consumes c if it comes next.
func (s *scanner) accept(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.i++
	return true
}

func (s *scanner) end() {
	s.peek()
	if s.i < len(s.b) {
		s.fail(badBody("Unexpected data after the JSON object, at byte %d; send one object only.", s.i+1))
	}
}

func (s *scanner) fail(p *problem) { s.bad = cmp.Or(s.bad, p) }

// malformed fails because the body is not JSON at this place.
func (s *scanner) malformed(want string) {
	if s.i == len(s.b) {
		s.fail(badBody("The body is not valid JSON: it ends at byte %d, where %s should follow.", s.i, want))
		return
	}
	s.fail(badBody("The body is not valid JSON: at byte %d there is %s where %s should be.",
		s.i+1, quote(string(s.b[s.i:s.i+1])), want))
}
