package decode

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/userinput"
)

// Decode reads the node into the struct that f describes and that target points to. It returns false if it has reported
// an error. The fields without an error are set even then, and a list of structs has an element for each item.
func (n Node) Decode(f *Field, target any) bool {
	return n.decode(f, reflect.ValueOf(target).Elem())
}

func (n Node) decode(f *Field, target reflect.Value) bool {
	before := n.doc.problems
	n.secret = n.secret || f.Secret
	if target.Kind() == reflect.Pointer {
		target.Set(reflect.New(target.Type().Elem()))
		target = target.Elem()
	}
	switch f.Kind {
	case Struct:
		n.decodeStruct(f, target)
	case Map:
		n.decodeMap(f, target)
	case List:
		n.decodeList(f, target)
	default:
		n.decodeScalar(f, target)
	}
	return n.validSince(before)
}

// validSince reports whether the count of errors has stayed the same. If not, it marks the node as invalid.
func (n Node) validSince(problems int) bool {
	if n.doc.problems == problems {
		return true
	}
	n.invalidate()
	return false
}

func (n Node) decodeStruct(f *Field, target reflect.Value) {
	if short := f.ShortField(); short != nil && n.Shape != Group {
		n.decode(short, target.FieldByIndex(short.Go.Index))
		return
	}
	if !n.isGroup(f) {
		return
	}
	before := n.doc.problems
	for member := range n.members {
		field := f.Field(member.Name())
		if field == nil {
			n.reportUnknown(member, f, target)
		} else if member.Shape != Null || !n.doc.SkipNull {
			member.decode(field, target.FieldByIndex(field.Go.Index))
		}
	}
	if n.validSince(before) { // otherwise a missing field may only be misspelt
		n.reportMissing(f)
	}
	if checker, ok := cmp.Or(f.rules, target.Addr().Interface()).(Checker); ok {
		checker.Check(n)
	}
}

func (n Node) reportUnknown(member Node, f *Field, target reflect.Value) {
	if n.secret { // a secret may stand in the place of a name
		n.reportAt(member.name, "has an unknown field; valid fields are %s", strings.Join(f.Names(), ", "))
		return
	}
	what := "a top-level field"
	if f.Noun != "" {
		what = "a field of " + f.Noun
	}
	if n.doc.problems > MaxProblems {
		member.ReportName("is not %s", what)
		return
	}
	if adviser, ok := cmp.Or(f.rules, target.Addr().Interface()).(Adviser); ok {
		if advice := adviser.Advice(member.Name()); advice != "" {
			member.ReportName("%q is not %s: %s", userinput.Shorten(member.Name()), what, advice)
			return
		}
	}
	member.ReportName("%s", userinput.UnknownField(member.Name(), what, f.Names()))
}

func (n Node) reportMissing(f *Field) {
	for _, field := range f.Fields {
		if field.Required && !n.Has(field.Name) {
			n.Report("has no %s: add `%s: ` with %s", field.Name, field.Name, field.Want)
		}
	}
}

func (n Node) decodeMap(f *Field, target reflect.Value) {
	if !n.isGroup(f) {
		return
	}
	if len(n.Members) == 0 {
		n.allowEmpty(f)
		return
	}
	target.Set(reflect.MakeMap(target.Type()))
	for member := range n.members {
		element := reflect.New(target.Type().Elem()).Elem()
		if member.decodeElement(f.Elem, element) {
			target.SetMapIndex(reflect.ValueOf(member.Name()), element)
		}
	}
}

// isGroup reports an error unless the node is a group. Null counts as an empty group, because all lines of a section
// may be commented out.
func (n Node) isGroup(f *Field) bool {
	switch n.Shape {
	case Group:
		return true
	case Null:
		return n.allowEmpty(f)
	}
	n.reportShape(f.Want)
	return false
}

// allowEmpty reports an error unless the field may be empty.
func (n Node) allowEmpty(f *Field) bool {
	if f.NonEmpty {
		n.Report("is empty: write %s, or remove the line", f.wantWhole())
	}
	return !f.NonEmpty
}

// members yields the members of a group. It reports and skips invalid or repeated names.
func (n Node) members(yield func(Node) bool) {
	first := make(map[string]int, len(n.Members))
	for i, m := range n.Members {
		if m.Name.Shape != String {
			n.reportAt(m.Name, "a field's name must be a plain word%s", n.describeValue(m.Name))
			continue
		}
		member := n.Member(i)
		if earlier, repeated := first[m.Name.Text]; repeated {
			if n.secret {
				member.Path = n.Path
			}
			member.ReportName("is given twice, here and at %s: keep one", n.Member(earlier).Place())
			continue
		}
		first[m.Name.Text] = i
		if !yield(member) {
			return
		}
	}
}

func (n Node) decodeList(f *Field, target reflect.Value) {
	items := n.Items
	switch {
	case n.Shape == Null:
		n.allowEmpty(f)
		return
	case f.Single && n.isScalar():
		items = []Value{n.Value}
	case n.Shape != Sequence:
		n.reportShape(f.wantWhole())
		return
	}
	if len(items) == 0 && !n.allowEmpty(f) {
		return
	}
	unmarshaler, readsItself := target.Addr().Interface().(ListUnmarshaler)
	if !readsItself {
		n.decodeItems(items, f.Elem, target)
		return
	}
	var texts []string
	before := n.doc.problems
	n.decodeItems(items, f.Elem, reflect.ValueOf(&texts).Elem())
	if !n.validSince(before) {
		return
	}
	if err := unmarshaler.UnmarshalList(texts); err != nil {
		n.Report("%s", errtext.Message(err))
	}
}

func (n Node) decodeItems(items []Value, f *Field, target reflect.Value) {
	target.Set(reflect.MakeSlice(target.Type(), len(items), len(items)))
	for i, value := range items {
		item := n // a scalar has the path of its list
		item.Value = value
		if f.Kind == Struct {
			item = n.Item(i)
		}
		item.decodeElement(f, target.Index(i))
	}
}

// decodeElement reads an element of a list or map. Unlike a section, an element must not be null.
func (n Node) decodeElement(f *Field, target reflect.Value) bool {
	if n.Shape == Null && f.Kind == Struct {
		n.Report("is empty: write the fields of %s, or remove the line", f.Noun)
		return false
	}
	return n.decode(f, target)
}

func (n Node) decodeScalar(f *Field, target reflect.Value) {
	if !f.accepts(n.Value) {
		n.Report("needs %s%s%s", f.Want, n.describeValue(n.Value), n.quotesHint(f, target.Type()))
		return
	}
	if err := f.setScalar(target, n.Text); err != nil {
		n.Report("%s", errtext.Message(err))
	}
}

// accepts reports whether a value has a shape that the scalar field allows.
func (f *Field) accepts(v Value) bool {
	switch {
	case f.Kind == Integer: // YAML takes 1e6 for a text, JSON for a fraction
		return v.Shape == Whole || userinput.WithExponent.MatchString(v.Text)
	case f.Kind == Number:
		return v.isNumber()
	case f.Kind == Boolean:
		return v.Shape == Bool
	case f.Digits && v.Shape == Whole:
		return true
	}
	return v.Shape == String
}

// quotesHint suggests quotes if they would make a number or boolean a valid text. Otherwise it returns "".
func (n Node) quotesHint(f *Field, typ reflect.Type) string {
	switch {
	case f.Kind != Text || !n.isScalar():
		return ""
	case n.secret:
		return "; this is not a string: put it in quotes"
	case f.setScalar(reflect.New(typ).Elem(), n.Text) != nil:
		return ""
	}
	return fmt.Sprintf(" (in quotes it is text: %q)", n.Text)
}

func (n Node) reportShape(want string) { n.Report("needs %s%s", want, n.describeValue(n.Value)) }

// describeValue describes a wrong value, unless it may be a secret.
func (n Node) describeValue(v Value) string {
	if n.secret {
		return ""
	}
	return "; this is " + v.Describe()
}

// wantWhole describes the field's whole value. For a list of scalars, Want describes only the elements.
func (f *Field) wantWhole() string {
	if f.Kind == List && f.Elem.Kind != Struct {
		return "a list of " + f.Want + ", as in [a, b]"
	}
	return f.Want
}
