// Package convert converts between the structs of package jatah and their copies in the packages below it. Package
// jatah has the same generated functions, but cannot export them without naming internal types in its API.
package convert

// All converts each element of a slice.
func All[From, To any](list []From, convert func(From) To) (converted []To) {
	for _, v := range list {
		converted = append(converted, convert(v))
	}
	return converted
}
