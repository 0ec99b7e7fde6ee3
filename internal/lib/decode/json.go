package decode

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// FromJSON parses JSON and keeps repeated names. At of each value is a byte offset, for [PlaceIn]. The error is a
// sentence without a full stop.
func FromJSON(b []byte) (Value, error) {
	if !utf8.Valid(b) {
		return Value{}, errors.New("it is not UTF-8 text")
	}
	var whole json.RawMessage
	if err := json.Unmarshal(b, &whole); err != nil {
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			return Value{}, fmt.Errorf("it is not JSON, at %s: %w", placeOf(b, int(syntax.Offset)), err)
		}
		return Value{}, fmt.Errorf("it is not JSON: %w", err)
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	return readJSON(d), nil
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

// readJSON reads one value. The text is known to be well formed, so the decoder returns no errors.
func readJSON(d *json.Decoder) Value {
	token, _ := d.Token()
	at := int(d.InputOffset())
	switch token := token.(type) {
	case string:
		return Value{Shape: String, Text: token, At: at}
	case json.Number:
		if strings.ContainsAny(token.String(), ".eE") {
			return Value{Shape: Fraction, Text: token.String(), At: at}
		}
		return Value{Shape: Whole, Text: token.String(), At: at}
	case bool:
		return Value{Shape: Bool, Text: strconv.FormatBool(token), At: at}
	case json.Delim:
		if token == '{' {
			return Value{Shape: Group, Members: readMembers(d), At: at}
		}
		return Value{Shape: Sequence, Items: readItems(d), At: at}
	}
	return Value{Shape: Null, At: at}
}

func readMembers(d *json.Decoder) (members []Member) {
	for d.More() {
		name := readJSON(d)
		members = append(members, Member{Name: name, Value: readJSON(d)})
	}
	_, _ = d.Token() // the closing brace
	return members
}

func readItems(d *json.Decoder) (items []Value) {
	for d.More() {
		items = append(items, readJSON(d))
	}
	_, _ = d.Token() // the closing bracket
	return items
}
