package decode

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/userinput"
)

// Decode reads the value into the struct that f describes and that target points to. It returns false if it has
// reported an error. The fields without an error are set even then, and a list of structs has an element for each item.
func (c Cursor) Decode(f *Field, target any) bool {
	return c.decode(f, reflect.ValueOf(target).Elem())
}

func (c Cursor) decode(f *Field, target reflect.Value) bool {
	before := c.doc.problems
	c.secret = c.secret || f.Secret
	if target.Kind() == reflect.Pointer {
		target.Set(reflect.New(target.Type().Elem()))
		target = target.Elem()
	}
	switch f.Kind {
	case Struct:
		c.decodeStruct(f, target)
	case Map:
		c.decodeMap(f, target)
	case List:
		c.decodeList(f, target)
	default:
		c.decodeScalar(f, target)
	}
	return c.validSince(before)
}

// validSince reports whether the count of errors has stayed the same. If not, it marks the value as invalid.
func (c Cursor) validSince(problems int) bool {
	if c.doc.problems == problems {
		return true
	}
	c.invalidate()
	return false
}

func (c Cursor) decodeStruct(f *Field, target reflect.Value) {
	if short := f.ShortField(); short != nil && c.Shape != Group {
		c.decode(short, target.FieldByIndex(short.Go.Index))
		return
	}
	if !c.isGroup(f) {
		return
	}
	before := c.doc.problems
	for member := range c.members {
		field := f.Field(member.Name())
		if field == nil {
			c.reportUnknown(member, f, target)
		} else if member.Shape != Null || !c.doc.SkipNull {
			member.decode(field, target.FieldByIndex(field.Go.Index))
		}
	}
	if c.validSince(before) { // otherwise a missing field may only be misspelt
		c.reportMissing(f)
	}
	if checker, ok := cmp.Or(f.rules, target.Addr().Interface()).(Checker); ok {
		checker.Check(c)
	}
}

func (c Cursor) reportUnknown(member Cursor, f *Field, target reflect.Value) {
	if c.secret { // a secret may stand in the place of a name
		c.reportAt(member.name, "has an unknown field; valid fields are %s", strings.Join(f.Names(), ", "))
		return
	}
	what := "a top-level field"
	if f.Noun != "" {
		what = "a field of " + f.Noun
	}
	if c.doc.problems > MaxProblems {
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

func (c Cursor) reportMissing(f *Field) {
	for _, field := range f.Fields {
		if field.Required && !c.Has(field.Name) {
			c.Report("has no %s: add `%s: ` with %s", field.Name, field.Name, field.Want)
		}
	}
}

func (c Cursor) decodeMap(f *Field, target reflect.Value) {
	if !c.isGroup(f) {
		return
	}
	if len(c.Members) == 0 {
		c.allowEmpty(f)
		return
	}
	target.Set(reflect.MakeMap(target.Type()))
	for member := range c.members {
		element := reflect.New(target.Type().Elem()).Elem()
		if member.decodeElement(f.Elem, element) {
			target.SetMapIndex(reflect.ValueOf(member.Name()), element)
		}
	}
}

// isGroup reports an error unless the value is a group. Null counts as an empty group, because all lines of a section
// may be commented out.
func (c Cursor) isGroup(f *Field) bool {
	switch c.Shape {
	case Group:
		return true
	case Null:
		return c.allowEmpty(f)
	}
	c.reportShape(f.Want)
	return false
}

// allowEmpty reports an error unless the field may be empty.
func (c Cursor) allowEmpty(f *Field) bool {
	if f.NonEmpty {
		c.Report("is empty: write %s, or remove the line", f.wantWhole())
	}
	return !f.NonEmpty
}

// members yields the members of a group. It reports and skips invalid or repeated names.
func (c Cursor) members(yield func(Cursor) bool) {
	first := make(map[string]int, len(c.Members))
	for i, m := range c.Members {
		if m.Name.Shape != String {
			c.reportAt(m.Name, "a field's name must be a plain word%s", c.describeValue(m.Name))
			continue
		}
		member := c.Member(i)
		if earlier, repeated := first[m.Name.Text]; repeated {
			if c.secret {
				member.Path = c.Path
			}
			member.ReportName("is given twice, here and at %s: keep one", c.Member(earlier).Place())
			continue
		}
		first[m.Name.Text] = i
		if !yield(member) {
			return
		}
	}
}

func (c Cursor) decodeList(f *Field, target reflect.Value) {
	items := c.Items
	switch {
	case c.Shape == Null:
		c.allowEmpty(f)
		return
	case f.Single && c.isScalar():
		items = []Value{c.Value}
	case c.Shape != Sequence:
		c.reportShape(f.wantWhole())
		return
	}
	if len(items) == 0 && !c.allowEmpty(f) {
		return
	}
	unmarshaler, readsItself := target.Addr().Interface().(ListUnmarshaler)
	if !readsItself {
		c.decodeItems(items, f.Elem, target)
		return
	}
	var texts []string
	before := c.doc.problems
	c.decodeItems(items, f.Elem, reflect.ValueOf(&texts).Elem())
	if !c.validSince(before) {
		return
	}
	if err := unmarshaler.UnmarshalList(texts); err != nil {
		c.Report("%s", errtext.Message(err))
	}
}

func (c Cursor) decodeItems(items []Value, f *Field, target reflect.Value) {
	target.Set(reflect.MakeSlice(target.Type(), len(items), len(items)))
	for i, value := range items {
		item := c // a scalar has the path of its list
		item.Value = value
		if f.Kind == Struct {
			item = c.Item(i)
		}
		item.decodeElement(f, target.Index(i))
	}
}

// decodeElement reads an element of a list or map. Unlike a section, an element must not be null.
func (c Cursor) decodeElement(f *Field, target reflect.Value) bool {
	if c.Shape == Null && f.Kind == Struct {
		c.Report("is empty: write the fields of %s, or remove the line", f.Noun)
		return false
	}
	return c.decode(f, target)
}

func (c Cursor) decodeScalar(f *Field, target reflect.Value) {
	if !f.accepts(c.Value) {
		c.Report("needs %s%s%s", f.Want, c.describeValue(c.Value), c.quotesHint(f, target.Type()))
		return
	}
	if err := f.setScalar(target, c.Text); err != nil {
		c.Report("%s", errtext.Message(err))
	}
}

// accepts reports whether a value has a shape that the scalar field allows.
func (f *Field) accepts(v Value) bool {
	switch {
	case f.Kind == Integer && v.Shape == Fraction && userinput.WithZeroFraction.MatchString(v.Text):
		return true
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
func (c Cursor) quotesHint(f *Field, typ reflect.Type) string {
	switch {
	case f.Kind != Text || !c.isScalar():
		return ""
	case c.secret:
		return "; this is not a string: put it in quotes"
	case f.setScalar(reflect.New(typ).Elem(), c.Text) != nil:
		return ""
	}
	return fmt.Sprintf(" (in quotes it is text: %q)", c.Text)
}

func (c Cursor) reportShape(want string) { c.Report("needs %s%s", want, c.describeValue(c.Value)) }

// describeValue describes a wrong value, unless it may be a secret.
func (c Cursor) describeValue(v Value) string {
	if c.secret {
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
