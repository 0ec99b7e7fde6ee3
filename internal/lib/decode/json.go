package decode

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strings"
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
	// These options accept what json.Valid accepts. The text is UTF-8, but may escape half of a surrogate pair.
	tokens := jsontext.NewDecoder(bytes.NewBuffer(b), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	r := jsonReader{tokens: tokens, each: each}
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

// A jsonReader builds the values of a text that is known to be valid JSON, so its decoder returns no errors.
type jsonReader struct {
	tokens *jsontext.Decoder
	each   func(Value) // see StreamJSON; nil within a list
	// open has the members so far of the groups that are still open. Each group gets a copy of the right size when it
	// closes, which saves growing a slice for each of the many small groups in a list.
	open []Member
}

// value reads the next value.
func (r *jsonReader) value() (v Value) {
	token, _ := r.tokens.ReadToken()
	v.At = int(r.tokens.InputOffset())
	switch token.Kind() {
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
		v.Shape, v.Text = String, token.String()
	case 't', 'f':
		v.Shape, v.Text = Bool, token.String()
	case 'n':
		v.Shape = Null
	default:
		v.Shape, v.Text = Whole, token.String()
		if strings.ContainsAny(v.Text, ".eE") {
			v.Shape = Fraction
		}
	}
	return v
}

// closes reads a closing bracket, if that comes next.
func (r *jsonReader) closes() bool {
	if next := r.tokens.PeekKind(); next != '}' && next != ']' {
		return false
	}
	_, _ = r.tokens.ReadToken()
	return true
}
