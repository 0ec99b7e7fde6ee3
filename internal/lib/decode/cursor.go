package decode

import (
	"fmt"
)

// MaxProblems is the number of errors that are worth showing. Later ones get no suggestions, which are costly.
const MaxProblems = 100

// Document receives the errors of one document. It is not safe for concurrent use.
type Document struct {
	// Problem gets each error: its value, the path of its field, and a sentence without a full stop.
	Problem func(at Value, path, text string)
	// Place describes the position of a value, for messages about two places.
	Place func(Value) string
	// SkipNull makes a field that is null count as absent, as the exports of databases mean it.
	SkipNull bool

	problems int
	invalid  map[any]bool // has Value.At of each value with an error in it or below it
}

// Root returns a cursor at the document's outermost value. Messages call that value path, which may be "".
func (d *Document) Root(v Value, path string) Cursor {
	return Cursor{Value: v, Path: path, name: v, doc: d}
}

// A Cursor points at a value within its document. The zero Cursor stands for an absent value.
type Cursor struct {
	Value
	// Path names the value in messages, as in "limits[0].plans.pro.rate".
	Path string

	name   Value // the name before the value, or the value itself
	doc    *Document
	secret bool
}

// Given reports whether the document has the value.
func (c Cursor) Given() bool { return c.doc != nil }

// Valid reports whether the value is given, and Decode has found no error in it or below it.
func (c Cursor) Valid() bool { return c.Given() && !c.doc.invalid[c.At] }

// Has reports whether a group has a member of this name.
func (c Cursor) Has(name string) bool { return c.Field(name).Given() }

// Field returns the member of this name, or an absent Cursor.
func (c Cursor) Field(name string) Cursor {
	for i, m := range c.Members {
		if m.Name.Shape == String && m.Name.Text == name {
			return c.Member(i)
		}
	}
	return Cursor{}
}

// Member returns the i-th member of a group.
func (c Cursor) Member(i int) Cursor {
	m := c.Members[i]
	return Cursor{Value: m.Value, Path: Under(c.Path, m.Name.Text), name: m.Name, doc: c.doc, secret: c.secret}
}

// Item returns the i-th element of a list.
func (c Cursor) Item(i int) Cursor {
	item := c.Items[i]
	return Cursor{Value: item, Path: fmt.Sprintf("%s[%d]", c.Path, i), name: item, doc: c.doc, secret: c.secret}
}

// Name returns the name of a member.
func (c Cursor) Name() string { return c.name.Text }

// Place describes where the member or element begins.
func (c Cursor) Place() string { return c.doc.Place(c.name) }

// Report reports an error at the value. The value must be given.
func (c Cursor) Report(format string, args ...any) { c.reportAt(c.Value, format, args...) }

// ReportName reports an error at the member's name. The value must be given.
func (c Cursor) ReportName(format string, args ...any) { c.reportAt(c.name, format, args...) }

func (c Cursor) reportAt(at Value, format string, args ...any) {
	c.doc.problems++
	c.invalidate()
	c.doc.Problem(at, c.Path, fmt.Sprintf(format, args...))
}

func (c Cursor) invalidate() {
	if c.doc.invalid == nil {
		c.doc.invalid = map[any]bool{}
	}
	c.doc.invalid[c.At] = true
}

// Under appends a name to a path, which may be empty.
func Under(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}
