package userinput

import (
	"fmt"
	"strings"

	"github.com/hbollon/go-edlib"
)

// longestWord bounds the cost of the edit distance, which is the product of two lengths that the input controls.
const longestWord = 64

// Nearest returns the known word that is closest to a misspelled one, or "". At most a third of the letters may differ,
// so that unrelated words are not suggested. Swapping two adjacent letters counts as one edit.
func Nearest(word string, known []string) string {
	best := ""
	bestDistance := max(1, len(word)/3) + 1
	for _, candidate := range known {
		if max(len(word), len(candidate)) > longestWord {
			continue
		}
		if d := edlib.OSADamerauLevenshteinDistance(word, candidate); d < bestDistance {
			best = candidate
			bestDistance = d
		}
	}
	return best
}

// UnknownField returns the message for a name that is not among the known ones, with the nearest known name.
func UnknownField(name, where string, known []string) string {
	text := fmt.Sprintf("%q is not %s", Shorten(name), where)
	if near := Nearest(name, known); near != "" {
		return fmt.Sprintf("%s: did you mean %q?", text, near)
	}
	return text + "; choose from " + strings.Join(known, ", ")
}
