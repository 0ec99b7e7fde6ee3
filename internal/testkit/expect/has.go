package expect

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"testing"
)

// Values maps the names of exported fields to their values. An int stands for any integer type, and nil for the
// field's zero value.
type Values map[string]any

// Has reports whether the struct got has the wanted values, and otherwise fails the test once for each field that
// differs. It ignores all other fields.
func Has(tb testing.TB, what string, got any, want Values) bool {
	tb.Helper()
	ok := true
	for _, name := range slices.Sorted(maps.Keys(want)) {
		field := reflect.Indirect(reflect.ValueOf(got)).FieldByName(name)
		if !field.IsValid() {
			tb.Fatalf("%s: %T has no field %s", what, got, name)
		}
		if !matches(field, want[name]) {
			tb.Errorf("%s: %s = %+v, want %+v", what, name, field, want[name])
			ok = false
		}
	}
	return ok
}

func matches(field reflect.Value, want any) bool {
	switch want := want.(type) {
	case nil:
		return field.IsZero()
	case int:
		return field.Equal(reflect.ValueOf(want).Convert(field.Type()))
	case error:
		err, _ := field.Interface().(error)
		return errors.Is(err, want)
	default:
		return reflect.DeepEqual(field.Interface(), want)
	}
}

// Is fails the test unless errors.Is(got, want). A nil want means no error.
func Is(tb testing.TB, what string, got, want error) {
	tb.Helper()
	if !errors.Is(got, want) {
		tb.Errorf("%s: got error %v, want %v", what, got, want)
	}
}
