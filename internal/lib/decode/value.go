package decode

import (
	"fmt"

	"github.com/jatah-io/jatah/internal/lib/userinput"
)

// Shape is the type that a value has in its document.
type Shape int

const (
	Unsupported Shape = iota // Text describes the value
	Null                     // nothing
	String                   // Text
	Whole                    // the digits of a whole number are in Text
	Fraction                 // the digits of any other number are in Text
	Bool                     // Text is true or false
	Sequence                 // Items
	Group                    // Members
)

// Value is a piece of a document. Copies share their slices.
type Value struct {
	Shape   Shape
	Text    string
	Items   []Value
	Members []Member
	// At is the value's position. Its type depends on the parser, and must be comparable.
	At any
}

// Member is a name in a group, with its value.
type Member struct {
	Name  Value // must be a String
	Value Value
}

// Describe says in words what the value is.
func (v Value) Describe() string {
	switch v.Shape {
	case Null:
		return "empty"
	case String:
		return fmt.Sprintf("the text %q", userinput.Shorten(v.Text))
	case Whole, Fraction:
		return "the number " + userinput.Shorten(v.Text)
	case Sequence:
		return "a list"
	case Group:
		return "a group of fields"
	}
	return v.Text
}

func (v Value) isNumber() bool { return v.Shape == Whole || v.Shape == Fraction }

func (v Value) isScalar() bool { return v.Shape == String || v.Shape == Bool || v.isNumber() }
