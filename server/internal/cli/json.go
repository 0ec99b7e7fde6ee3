package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// printAnswer prints a node's answer for --json.
func printAnswer(w io.Writer, answer []byte) { fmt.Fprintf(w, "%s\n", printableJSON(answer)) }

// printJSON prints a value for --json.
func printJSON(w io.Writer, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s\n", printableJSON(text))
	return err
}

// printableJSON escapes the characters that JSON allows in a string and a terminal obeys, such as U+009B.
// The result decodes to the same value.
func printableJSON(text []byte) []byte {
	out := make([]byte, 0, len(text))
	for _, r := range string(bytes.TrimSpace(text)) {
		switch {
		case r == '\r': // white space between values, where an escape is invalid
		case r == '\n', r == '\t', unicode.IsPrint(r):
			out = utf8.AppendRune(out, r)
		default:
			for _, unit := range utf16.AppendRune(nil, r) {
				out = fmt.Appendf(out, `\u%04x`, unit)
			}
		}
	}
	return out
}
