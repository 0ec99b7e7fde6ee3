package definition

import (
	"fmt"

	"github.com/jatah-io/jatah/internal/words"
)

// Kind is the type that a field requires.
type Kind int

const (
	Text     Kind = iota // any string
	Word                 // a string with a form of its own, such as a rate
	Integer              // a whole number
	Number               // a whole number or a fraction
	Boolean              // true or false
	Duration             // a string such as 100ms
	List                 // a list of strings
	Table                // names with values
)

// Shape is the type that a value has.
type Shape int

const (
	Odd       Shape = iota // unsupported; Text describes it
	Null                   // nothing
	String                 // Text
	Lines                  // Text, written over several lines
	Whole                  // the digits of a whole number are in Text
	Fraction               // the digits of any other number are in Text
	NotNumber              // infinity or NaN, as written in Text
	Bool                   // Text is true or false
	Sequence               // Items
	Group                  // Members
)

// Value is a piece of a document. A plain value; its slices are shared.
type Value struct {
	Shape   Shape
	Text    string
	Items   []Value
	Members []Member
	// Joined is the original text of a list item such as host:port, if the parser has misread it as a group.
	Joined string
	// At is the value's position. Its type depends on the parser.
	At any
}

// Member is a name in a group, with its value.
type Member struct {
	Name  Value // must be a String
	Value Value
}

// Scalar returns the written value, and whether it has the kind k.
func (v Value) Scalar(k Kind) (string, bool) {
	if k == Integer && words.WithExponent.MatchString(v.Text) { // YAML takes 1e6 for a text, JSON for a fraction
		return v.Text, true
	}
	switch v.Shape {
	case String:
		return v.Text, k == Text || k == Word || k == Duration
	case Lines:
		return v.Text, k == Text || k == Word
	case Whole:
		return v.Text, k == Integer || k == Number
	case Fraction:
		return v.Text, k == Number
	case Bool:
		return v.Text, k == Boolean
	}
	return "", false
}

// Hint suggests quotes if a number or boolean stands where text is needed. Otherwise it returns "".
func (v Value) Hint(k Kind) string {
	if k == Text && (v.Shape == Whole || v.Shape == Fraction || v.Shape == Bool) {
		return fmt.Sprintf(" (in quotes it is text: %q)", v.Text)
	}
	return ""
}

// Describe says in words what the value is.
func (v Value) Describe() string {
	switch v.Shape {
	case Null:
		return "empty"
	case String:
		return fmt.Sprintf("the text %q", words.Shorten(v.Text))
	case Lines:
		return "a text of several lines"
	case Whole, Fraction, NotNumber:
		return "the number " + words.Shorten(v.Text)
	case Bool:
		return v.Text
	case Sequence:
		return "a list"
	case Group:
		return "a group of fields"
	}
	return v.Text
}

// Under appends a name to a path, which may be empty.
func Under(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}
