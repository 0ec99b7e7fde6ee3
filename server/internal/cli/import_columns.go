package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/server/internal/sheet"
)

// usageColumns are the columns of an export. Those of earlier versions have billing_day, which reset_at implies.
var usageColumns = append(strings.Split(strings.TrimSpace(keysAsCSV.head), ","), "billing_day")

// formerResetColumn is in the oldest exports. It is ignored, because they do not say from when it counts.
const formerResetColumn = "reset_after_ms"

// optionalColumns would be ignored if they were misspelt. Each has the words by which another name for it is known.
var optionalColumns = []struct {
	name  string
	words []string
}{
	{"plan", []string{"plan", "tier"}},
	{"reset_at", []string{"reset", "resetat", "expire", "expiry", "expiration"}},
	{"key_query", []string{"keyquery"}},
}

func isUsageHeader(cells []string) bool {
	names := convert.All(cells, sheet.Name)
	return slices.Contains(names, "used") && (slices.Contains(names, "key") || slices.Contains(names, "keyquery"))
}

// isExportHeader reports whether a line is the header of an export of any version, unchanged. A spreadsheet that saves
// the file again may drop the last line break, but then it ends the other lines with CRLF.
func isExportHeader(line string) bool {
	return strings.HasPrefix(line, "key,plan,used,remaining,burst,") && strings.HasSuffix(line, ",key_query\n")
}

// findColumns returns the index of each of usageColumns that a header has, and the names of its other columns.
func findColumns(header []string) (index map[string]int, others []string, err error) {
	index = map[string]int{}
	known := convert.All(usageColumns, sheet.Name)
	for i, cell := range header {
		k := slices.Index(known, sheet.Name(cell))
		if k < 0 {
			others = append(others, cell)
			continue
		}
		if _, repeated := index[usageColumns[k]]; repeated {
			return nil, nil, fmt.Errorf("the column %s is repeated: keep one", usageColumns[k])
		}
		index[usageColumns[k]] = i
	}
	for _, column := range optionalColumns {
		_, present := index[column.name]
		i := slices.IndexFunc(others, func(other string) bool { return resembles(other, column.words) })
		if !present && i >= 0 {
			return nil, nil, fmt.Errorf("the column %q is unknown: name it %s, or remove it",
				userinput.Shorten(others[i]), column.name)
		}
	}
	return index, others, nil
}

// resembles reports whether a column's name begins or ends with one of the words, or is a misspelling of one.
func resembles(column string, words []string) bool {
	name := sheet.Name(column)
	hasWord := func(word string) bool { return strings.HasPrefix(name, word) || strings.HasSuffix(name, word) }
	return column != formerResetColumn && (slices.ContainsFunc(words, hasWord) || userinput.Nearest(name, words) != "")
}
