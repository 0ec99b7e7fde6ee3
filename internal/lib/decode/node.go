package decode

import (
	"fmt"
	"slices"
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

// Root returns the node of the document's outermost value. Messages call that value path, which may be "".
func (d *Document) Root(v Value, path string) Node {
	return Node{Value: v, Path: path, name: v, doc: d}
}

// Node is a value within its document. The zero Node is absent.
type Node struct {
	Value
	// Path names the value in messages, as in "limits[0].plans.pro.rate".
	Path string

	name   Value // the name before the value, or the value itself
	doc    *Document
	secret bool
}

// Given reports whether the document has the value.
func (n Node) Given() bool { return n.doc != nil }

// Valid reports whether the value is given, and Decode has found no error in it or below it.
func (n Node) Valid() bool { return n.Given() && !n.doc.invalid[n.At] }

// Has reports whether a group has a member of this name.
func (n Node) Has(name string) bool { return n.index(name) >= 0 }

// Field returns the member of this name, or an absent Node.
func (n Node) Field(name string) Node {
	i := n.index(name)
	if i < 0 {
		return Node{}
	}
	return n.Member(i)
}

func (n Node) index(name string) int {
	return slices.IndexFunc(n.Members, func(m Member) bool { return m.Name.Shape == String && m.Name.Text == name })
}

// Member returns the i-th member of a group.
func (n Node) Member(i int) Node {
	m := n.Members[i]
	return Node{Value: m.Value, Path: Under(n.Path, m.Name.Text), name: m.Name, doc: n.doc, secret: n.secret}
}

// Item returns the i-th element of a list.
func (n Node) Item(i int) Node {
	item := n.Items[i]
	return Node{Value: item, Path: fmt.Sprintf("%s[%d]", n.Path, i), name: item, doc: n.doc, secret: n.secret}
}

// Name returns the name of a member.
func (n Node) Name() string { return n.name.Text }

// Place describes where the member or element begins.
func (n Node) Place() string { return n.doc.Place(n.name) }

// Report reports an error at the value. The node must be given.
func (n Node) Report(format string, args ...any) { n.reportAt(n.Value, format, args...) }

// ReportName reports an error at the member's name. The node must be given.
func (n Node) ReportName(format string, args ...any) { n.reportAt(n.name, format, args...) }

func (n Node) reportAt(at Value, format string, args ...any) {
	n.doc.problems++
	n.invalidate()
	n.doc.Problem(at, n.Path, fmt.Sprintf(format, args...))
}

func (n Node) invalidate() {
	if n.doc.invalid == nil {
		n.doc.invalid = map[any]bool{}
	}
	n.doc.invalid[n.At] = true
}

// Under appends a name to a path, which may be empty.
func Under(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}
