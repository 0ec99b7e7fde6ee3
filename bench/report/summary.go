package report

import (
	"fmt"
	"slices"
	"strings"
)

// Summary picks the medians of a suite that stand at the top of the page. The zero value picks none.
type Summary struct {
	Title      string
	Conditions string   // Markdown, above the table
	Ours       []string // our peers, which are the first rows
	Others     []string // the peers that each of ours is compared with
	Columns    []Column
}

// Column is one case of a [Summary].
type Column struct {
	Label        string
	Case, Unit   string // as [Set.Median] takes them
	MoreIsBetter bool
}

// write prints the table, and then all places where another peer beats one of ours.
func (s Summary) write(b *strings.Builder, set Set, suite string) {
	if len(s.Columns) == 0 || len(set.All(suite)) == 0 {
		return
	}
	fmt.Fprintf(b, "\n## %s\n\n%s\n\n| |", s.Title, s.Conditions)
	for _, c := range s.Columns {
		fmt.Fprintf(b, " %s |", c.Label)
	}
	fmt.Fprintf(b, "\n|---|%s\n", strings.Repeat("--:|", len(s.Columns)))
	for _, peer := range slices.Concat(s.Ours, s.Others) {
		row, measured := "", false
		for _, c := range s.Columns {
			median, ok := set.Median(suite, c.Case, c.Unit, peer)
			row += " " + number(median) + " |"
			measured = measured || ok
		}
		if measured {
			fmt.Fprintf(b, "| %s |%s\n", peer, row)
		}
	}
	for _, ours := range s.Ours {
		var losses []string
		for _, c := range s.Columns {
			if winners := c.winners(set, suite, ours, s.Others); len(winners) > 0 {
				losses = append(losses, fmt.Sprintf("- %s: %s\n", c.Label, strings.Join(winners, ", ")))
			}
		}
		if len(losses) > 0 {
			fmt.Fprintf(b, "\nBetter than **%s**:\n\n%s", ours, strings.Join(losses, ""))
		}
	}
}

// winners names the others whose median is better than ours, each with its factor.
func (c Column) winners(set Set, suite, ours string, others []string) (names []string) {
	our, _ := set.Median(suite, c.Case, c.Unit, ours)
	for _, other := range others {
		their, _ := set.Median(suite, c.Case, c.Unit, other)
		factor := our / their // NaN if one was not measured
		if c.MoreIsBetter {
			factor = 1 / factor
		}
		if factor > 1 {
			names = append(names, fmt.Sprintf("%s %s×", other, number(factor)))
		}
	}
	return names
}
