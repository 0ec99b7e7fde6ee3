package main

import (
	"cmp"
	"fmt"
	"log"
	"slices"
	"strings"
)

// A conversion is a function that copies one struct into another, field by field. Go's own conversion cannot, because
// some fields have different types, such as []jatah.Override and []spec.Override.
type conversion struct{ name, from, to string }

// conversions declares the functions of one package. They call each other for nested structs.
func (s structs) conversions(all ...conversion) (text string) {
	for _, c := range all {
		body, err := s.assignments(c, all)
		if err != nil {
			log.Fatal(err)
		}
		text += fmt.Sprintf("\n// %s converts a %s. The result may share its slices and maps.\n", c.name, c.from)
		text += fmt.Sprintf("func %s(in %s) (out %s) {\n%sreturn out\n}\n", c.name, c.from, c.to, body)
	}
	return text
}

// assignments matches the fields by name. A field that only one struct has is an error, because its value would be
// lost silently.
func (s structs) assignments(c conversion, all []conversion) (text string, err error) {
	if err := cmp.Or(s.checkCounterparts(c.from, c.to), s.checkCounterparts(c.to, c.from)); err != nil {
		return "", err
	}
	for _, to := range s[c.to] {
		from := s[c.from][s.index(c.from, to.name)]
		text += assignment("out."+to.name, "in."+from.name, to.typ, from.typ, all)
	}
	return text, nil
}

func (s structs) checkCounterparts(of, in string) error {
	for _, f := range s[of] {
		if s.index(in, f.name) < 0 {
			return fmt.Errorf("%s.%s has no counterpart in %s", of, f.name, in)
		}
	}
	return nil
}

func (s structs) index(structName, fieldName string) int {
	return slices.IndexFunc(s[structName], func(f field) bool { return f.name == fieldName })
}

// assignment returns the statement that sets dst to src. An empty slice or map whose elements differ becomes nil.
func assignment(dst, src, dstType, srcType string, all []conversion) string {
	if rename(dstType, aliases) == rename(srcType, aliases) {
		return fmt.Sprintf("%s = %s\n", dst, src)
	}
	for _, container := range []string{"[]", "map[string]"} {
		if element, ok := strings.CutPrefix(dstType, container); ok {
			each := assignment(dst+"[k]", "v", element, strings.TrimPrefix(srcType, container), all)
			return fmt.Sprintf("if len(%[1]s) > 0 {\n%[2]s = make(%[3]s, len(%[1]s))\nfor k, v := range %[1]s {\n%[4]s}\n}\n",
				src, dst, dstType, each)
		}
	}
	convert := dstType // for structs, the compiler checks that the fields have the same names
	for _, c := range all {
		if c.from == srcType && c.to == dstType {
			convert = c.name
		}
	}
	return fmt.Sprintf("%s = %s(%s)\n", dst, convert, src)
}
