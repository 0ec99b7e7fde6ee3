package decode

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"
)

// FromJSON parses JSON and keeps repeated names. At of each value is a byte offset, for [PlaceIn]. The error is a
// sentence without a full stop.
func FromJSON(b []byte) (Value, error) { return StreamJSON(b, nil) }

// StreamJSON is like FromJSON, but passes the items of the outermost lists to each, and leaves those lists empty. The
// tree of a long list would take twenty times the memory of its text.
func StreamJSON(b []byte, each func(Value)) (Value, error) {
	if !utf8.Valid(b) {
		return Value{}, errors.New("it is not UTF-8 text")
	}
	if !json.Valid(b) {
		err := json.Unmarshal(b, new(json.RawMessage))
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			return Value{}, fmt.Errorf("it is not JSON, at %s: %w", placeOf(b, int(syntax.Offset)), err)
		}
		return Value{}, fmt.Errorf("it is not JSON: %w", err)
	}
	r := jsonReader{text: b, each: each}
	return r.value(), nil
}

// PlaceIn returns a function that gives the line and column of a value in b.
func PlaceIn(b []byte) func(Value) string {
	return func(v Value) string { return placeOf(b, v.At.(int)) }
}

// placeOf returns the line and column of the character that ends at the offset end.
func placeOf(b []byte, end int) string {
	before := b[:min(end, len(b))]
	line := 1 + bytes.Count(before, []byte("\n"))
	lineStart := bytes.LastIndexByte(before, '\n') + 1
	column := max(1, utf8.RuneCount(before[lineStart:]))
	return fmt.Sprintf("line %d, column %d", line, column)
}

// A jsonReader splits a text that is known to be valid JSON. json.Decoder.Token would do, but it builds a syntax error
// at the end of each value, which makes it several times slower.
type jsonReader struct {
	text []byte
	at   int
	each func(Value) // see StreamJSON; nil within a list
	// open has the members so far of the groups that are still open. Each group gets a copy of the right size when it
	// closes, which saves growing a slice for each of the many small groups in a list.
	open []Member
}

// value reads the next value.
func (r *jsonReader) value() (v Value) {
	token := r.token()
	v.At = r.at
	switch token[0] {
	case '{':
		v.Shape = Group
		first := len(r.open)
		for !r.closes() {
			member := Member{Name: r.value(), Value: r.value()}
			r.open = append(r.open, member)
		}
		v.Members = append(v.Members, r.open[first:]...)
		r.open = r.open[:first]
	case '[':
		v.Shape = Sequence
		each := r.each
		for r.each = nil; !r.closes(); {
			if each != nil {
				each(r.value())
			} else {
				v.Items = append(v.Items, r.value())
			}
		}
		r.each = each
	case '"':
		v.Shape, v.Text = String, unquote(token)
	case 't', 'f':
		v.Shape, v.Text = Bool, string(token)
	case 'n':
		v.Shape = Null
	default:
		v.Shape, v.Text = Whole, string(token)
		if bytes.ContainsAny(token, ".eE") {
			v.Shape = Fraction
		}
	}
	return v
}

// token reads an opening bracket or a whole scalar.
func (r *jsonReader) token() []byte {
	first, start := r.peek(), r.at
	r.at++
	switch first {
	case '{', '[':
	case '"':
		for ; r.text[r.at] != '"'; r.at++ {
			if r.text[r.at] == '\\' {
				r.at++
			}
		}
		r.at++
	default:
		for r.at < len(r.text) && !isSeparator(r.text[r.at]) && !isClosing(r.text[r.at]) {
			r.at++
		}
	}
	return r.text[start:r.at]
}

// closes reads a closing bracket, if that comes next.
func (r *jsonReader) closes() bool {
	if !isClosing(r.peek()) {
		return false
	}
	r.at++
	return true
}

// peek moves to the next token, and returns its first byte.
func (r *jsonReader) peek() byte {
	for isSeparator(r.text[r.at]) {
		r.at++
	}
	return r.text[r.at]
}

func isSeparator(c byte) bool { return c <= ' ' || c == ',' || c == ':' }

func isClosing(c byte) bool { return c == '}' || c == ']' }

func unquote(token []byte) string {
	if !bytes.ContainsRune(token, '\\') {
		return string(token[1 : len(token)-1])
	}
	var text string
	_ = json.Unmarshal(token, &text) // the token is valid
	return text
}
