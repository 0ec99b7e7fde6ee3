// Package expect compares values in tests, and explains how they differ.
package expect

import (
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// Equal reports whether got equals want, and otherwise fails the test with a diff that begins with what.
// Unexported fields count, errors are compared with errors.Is, and a nil slice or map equals an empty one.
func Equal[T any](tb testing.TB, what string, got, want T, opts ...cmp.Option) bool {
	tb.Helper()
	unexported := cmp.Exporter(func(reflect.Type) bool { return true })
	diff := cmp.Diff(want, got, unexported, cmpopts.EquateErrors(), cmpopts.EquateEmpty(), cmp.Options(opts))
	if diff != "" {
		tb.Errorf("%s mismatch (-want +got):\n%s", what, diff)
	}
	return diff == ""
}
