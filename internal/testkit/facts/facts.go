// Package facts lets a test check what a message states without repeating its sentences.
//
// A fact is a name, a number or a keyword that the reader needs. The words around it may change freely.
package facts

import "strings"

// In reports whether the text has all facts of the list, in the list's order. " ... " separates the facts of a list,
// as in "n2 ... 3s behind ... n1". Every text has the empty list.
func In(text, list string) bool {
	for fact := range strings.SplitSeq(list, " ... ") {
		_, rest, found := strings.Cut(text, fact)
		if !found {
			return false
		}
		text = rest
	}
	return true
}
