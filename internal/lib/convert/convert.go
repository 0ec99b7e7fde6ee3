// Package convert maps a function over a slice.
package convert

// All converts each element of a slice. The result is nil if there are none.
func All[From, To any](list []From, convert func(From) To) []To {
	if len(list) == 0 {
		return nil
	}
	converted := make([]To, len(list))
	for i, v := range list {
		converted[i] = convert(v)
	}
	return converted
}
