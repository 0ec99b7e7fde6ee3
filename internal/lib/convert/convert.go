// Package convert maps a function over a slice.
package convert

import "slices"

// All converts each element of a slice. The result is nil if there are none.
func All[From, To any](list []From, convert func(From) To) []To {
	converted := slices.Grow([]To(nil), len(list))
	for _, v := range list {
		converted = append(converted, convert(v))
	}
	return converted
}
