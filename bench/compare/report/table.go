package report

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Summary selects the medians that the documentation quotes.
type Summary struct {
	Conditions string   // Markdown, above the table
	Peers      []string // the rows; nil: all peers
	Columns    []Column
	Conclusion func(Set) string // Markdown, below the table; may be nil
}

// Column is one figure of each peer.
type Column struct{ Label, Case, Unit string }

func (s Summary) markdown(set Set) string {
	text := s.Conditions + "\n\n" + set.table("", s.Peers, s.Columns, false)
	if s.Conclusion != nil {
		text += "\n" + s.Conclusion(set) + "\n"
	}
	return text
}

// details has a table for each unit, with all its cases.
func (s Set) details() (text string) {
	for _, unit := range s.distinct(func(one Sample) string { return one.Unit }) {
		of := slices.DeleteFunc(slices.Clone(s), func(one Sample) bool { return one.Unit != unit })
		var columns []Column
		for _, name := range of.distinct(func(one Sample) string { return one.Case }) {
			columns = append(columns, Column{name, name, unit})
		}
		text += "\n" + of.table(unit, nil, columns, true)
	}
	return text
}

// table has a row for each of the peers, or for all if peers is nil.
func (s Set) table(title string, peers []string, columns []Column, ranges bool) string {
	if peers == nil {
		peers = s.distinct(func(one Sample) string { return one.Peer })
	}
	var b strings.Builder
	fmt.Fprintf(&b, "| %s |", title)
	for _, c := range columns {
		fmt.Fprintf(&b, " %s |", c.Label)
	}
	fmt.Fprintf(&b, "\n|---|%s\n", strings.Repeat("--:|", len(columns)))
	for _, peer := range peers {
		fmt.Fprintf(&b, "| %s |", peer)
		for _, c := range columns {
			median, _ := s.Median(c.Case, c.Unit, peer)
			b.WriteString(" " + number(median))
			if v := slices.Compact(s.values(c.Case, c.Unit, peer)); ranges && len(v) > 1 {
				fmt.Fprintf(&b, " (%s–%s)", number(v[0]), number(v[len(v)-1]))
			}
			b.WriteString(" |")
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// number formats a value with three significant digits, and with spaces between thousands.
func number(v float64) string {
	switch a := math.Abs(v); {
	case math.IsNaN(v) || math.IsInf(v, 0):
		return "–"
	case a >= 10_000:
		return spaced(strconv.FormatFloat(v, 'f', 0, 64))
	case a >= 100:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case a > 0 && a < 0.0005:
		return "0.000"
	case a >= 1 || a == 0:
		return strconv.FormatFloat(v, 'g', 3, 64)
	default:
		return strconv.FormatFloat(v, 'g', 2, 64)
	}
}

func spaced(digits string) string {
	for at := len(digits) - 3; at > 0 && digits[at-1] != '-'; at -= 3 {
		digits = digits[:at] + "\u00a0" + digits[at:]
	}
	return digits
}
