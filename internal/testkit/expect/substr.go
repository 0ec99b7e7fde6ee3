package expect

import "strings"

// InOrder reports whether text contains the substrings of a list, in that order. " ... " separates them, as in
// "n2 ... 3s behind ... n1". The empty list matches every text. With it, a test checks the names, numbers and
// keywords of a message, so that the wording around them can change.
func InOrder(text, list string) bool {
	for want := range strings.SplitSeq(list, " ... ") {
		_, rest, found := strings.Cut(text, want)
		if !found {
			return false
		}
		text = rest
	}
	return true
}
