package words

import (
	"fmt"
	"slices"
	"strings"
)

// Nearest finds the known word that a misspelt one was meant to be, or "". At most a third of the letters may differ,
// so that a word which means something else is not offered.
func Nearest(word string, known []string) string {
	best := ""
	bestDistance := max(1, len(word)/3) + 1
	for _, candidate := range known {
		if d := distance(word, candidate); d < bestDistance {
			best = candidate
			bestDistance = d
		}
	}
	return best
}

// longestWord bounds the work of distance, which grows with the product of two lengths that a file can choose.
const longestWord = 64

// distance is the optimal string alignment distance. It counts the letters to insert, delete, replace or swap with a
// neighbour, to turn a into b.
func distance(a, b string) int {
	if longer := max(len(a), len(b)); longer > longestWord {
		return longer
	}
	// These are the last three rows of the table. current[j] is the distance between a[:i] and b[:j].
	var beforePrevious, previous []int
	current := make([]int, len(b)+1)
	for j := range current {
		current[j] = j
	}
	for i := 1; i <= len(a); i++ {
		beforePrevious = previous
		previous = slices.Clone(current)
		current[0] = i
		for j := 1; j <= len(b); j++ {
			replace := previous[j-1]
			if a[i-1] != b[j-1] {
				replace++
			}
			current[j] = min(replace, previous[j]+1, current[j-1]+1)
			swapped := i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]
			if swapped {
				current[j] = min(current[j], beforePrevious[j-2]+1)
			}
		}
	}
	return current[len(b)]
}

// UnknownField returns the message for an unknown field, with a suggestion.
// others maps the fields of other sections to those sections.
func UnknownField(name, where string, known []string, others map[string]string) string {
	text := fmt.Sprintf("%q is not %s", Shorten(name), where)
	if section, ok := others[name]; ok {
		if section == "" {
			return text + ": it belongs at the top level, not indented"
		}
		return text + ": it belongs under " + section
	}
	if near := Nearest(name, known); near != "" {
		return fmt.Sprintf("%s: did you mean %q?", text, near)
	}
	return text + "; there are " + strings.Join(known, ", ")
}
