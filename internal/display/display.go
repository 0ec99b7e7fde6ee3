// Package display formats and orders values for operators, so that findings, explanations, events and the CLI show
// them in the same way.
package display

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jatah-io/jatah/inspect"
)

// List joins names as in "n1, n2 and n3". It shortens a long list.
func List(names []string) string {
	const most = 8
	switch n := len(names); {
	case n == 0:
		return ""
	case n == 1:
		return names[0]
	case n > most:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), n-most)
	default:
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
}

// Plural returns, for example, "1 node" or "2 nodes".
func Plural[N int | int64 | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Truncate shortens s to whole characters within limit bytes. It copies the result, so that the original can be freed.
func Truncate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	for limit > 0 && !utf8.RuneStart(s[limit]) {
		limit--
	}
	return strings.Clone(s[:limit])
}

// Loss formats the share of all keys and the time of a loss.
func Loss(l inspect.Loss, partitions int) (share, at string) {
	percent := 100 * float64(l.Partitions) / float64(partitions)
	return fmt.Sprintf("%.1f%%", percent), time.Unix(0, l.At).UTC().Format(time.RFC3339)
}

// TrueFirst is a comparison for sorting, by which true comes before false.
func TrueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
