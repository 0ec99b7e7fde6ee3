package report

import (
	"strings"
	"unicode/utf8"
)

// width is the most characters in a line of prose.
const width = 120

// wrap fills each paragraph and each item of a list to the width, so that a suite need not know how long its figures
// and notes are. Headings and tables keep their lines, because Markdown cannot continue them.
func wrap(markdown string) string {
	var lines []string
	var indent string
	open := false // the last line may get more words
	for line := range strings.SplitSeq(markdown, "\n") {
		switch {
		case line == "" || line[0] == '#' || line[0] == '|':
			lines, indent, open = append(lines, line), "", false
			continue
		case strings.HasPrefix(line, "- "):
			indent, open = "  ", false
		}
		// strings.Fields would also split at the non-breaking spaces in numbers.
		for _, word := range strings.FieldsFunc(line, func(r rune) bool { return r == ' ' }) {
			switch last := len(lines) - 1; {
			case !open:
				lines, open = append(lines, word), true
			case utf8.RuneCountInString(lines[last]+" "+word) <= width:
				lines[last] += " " + word
			default:
				lines = append(lines, indent+word)
			}
		}
	}
	return strings.Join(lines, "\n")
}
