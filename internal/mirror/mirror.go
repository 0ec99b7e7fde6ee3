// Package mirror keeps other packages in step with the structs that package jatah declares and documents.
//
// The packages below the root cannot import it, and an alias would hide the fields from go doc. So they get generated
// copies, in files named mirror.go. The generator, in the test file, also writes the schemas and the reference table.
package mirror

import "reflect"

//go:generate go test . -update

// Convert converts between a struct of package jatah and its copy, such as jatah.Limit and spec.Spec, or slices of
// them. Go's conversion cannot, because their fields have different types. The result may share slices and maps.
func Convert[To any](from any) (to To) {
	Copy(reflect.ValueOf(&to).Elem(), reflect.ValueOf(from))
	return to
}

// Copy is Convert into a zero value. Either struct may have further fields at its end.
func Copy(to, from reflect.Value) {
	switch {
	case to.Type() == from.Type():
		to.Set(from)
	case to.Kind() == reflect.Struct:
		for i := range min(to.NumField(), from.NumField()) {
			Copy(to.Field(i), from.Field(i))
		}
	case from.IsZero():
	case to.Kind() == reflect.Slice:
		to.Grow(from.Len())
		to.SetLen(from.Len())
		for i := range from.Len() {
			Copy(to.Index(i), from.Index(i))
		}
	case to.Kind() == reflect.Map:
		to.Set(reflect.MakeMap(to.Type()))
		for key, value := range from.Seq2() {
			to.SetMapIndex(key, value.Convert(to.Type().Elem()))
		}
	default:
		to.Set(from.Convert(to.Type()))
	}
}
