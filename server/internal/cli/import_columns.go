package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/server/internal/sheet"
)

// maxRows bounds the memory of an import, which holds all rows so that an invalid one keeps the others out.
const maxRows = 20_000_000

// usageColumns are the columns of an export, and plain. Earlier exports have billing_day, which reset_at implies.
var usageColumns = append(strings.Split(strings.TrimSpace(keysAsCSV.head), ","), "billing_day", "plain")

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
	{"rate", []string{"rate", "quota"}},
	{"block", []string{"block", "blocked", "banned"}},
	{"until", []string{"until", "expire", "expiry", "expiration", "enddate", "endsat", "validto", "ttl", "duration"}},
}

// A table reads the cells of a file by the names of their columns.
type table struct {
	*sheet.Reader
	zone *time.Location // of the times that have none

	columns  map[string]int
	ignored  []string // the other columns
	usedZone bool
}

// open reads up to a header that has the required one of the known columns, and one that names keys. isRow reports
// whether a line would be a valid row.
func (t *table) open(text io.Reader, known []string, required string, isRow func(sheet.Row) bool) (err error) {
	namesKeys := func(name string) bool {
		return name == "key" || name == "keyquery" || name == "prefix" && slices.Contains(known, name)
	}
	t.Reader, err = sheet.Open(text, func(cells []string) bool {
		names := convert.All(cells, sheet.Name)
		return slices.Contains(names, required) && slices.ContainsFunc(names, namesKeys)
	})
	if errors.Is(err, sheet.ErrNoHeader) {
		return errors.New("the file is empty, or lacks a header: a line above the rows must name the columns, " +
			"at least key," + required)
	}
	if err != nil {
		return err
	}
	if t.columns, t.ignored, err = findColumns(t.Header.Cells, known); err != nil {
		return &sheet.Error{Line: t.Header.Line, Err: err}
	}
	if i := slices.IndexFunc(t.Title, isRow); i >= 0 { // sorting a file moves its header down
		return &sheet.Error{Line: t.Title[i].Line,
			Err: fmt.Errorf("this row is above the header in line %d: move it below, or remove it", t.Header.Line)}
	}
	return nil
}

// each calls add for each row, until that fails.
func (t *table) each(add func(sheet.Row) error) error {
	for range maxRows + 1 {
		row, err := t.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := add(row); err != nil {
			return &sheet.Error{Line: row.Line, Err: err}
		}
	}
	return fmt.Errorf("the file has more than %d rows: split it", maxRows)
}

// cell returns "" if the table lacks the column.
func (t *table) cell(row sheet.Row, column string) string {
	if i, ok := t.columns[column]; ok {
		return row.Cells[i]
	}
	return ""
}

func (t *table) readTime(cell string) (time.Time, error) {
	at, hasZone, err := sheet.Time(cell, t.zone)
	t.usedZone = t.usedZone || err == nil && !hasZone
	return at, err
}

// finish adds the file's name and line to an error. Without one, it tells log what was ignored or assumed.
func (t *table) finish(path string, err error, log io.Writer) error {
	if at, ok := errors.AsType[*sheet.Error](err); ok {
		return fmt.Errorf("%s:%d: %w", path, at.Line, at.Err)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if len(t.ignored) > 0 {
		fmt.Fprintf(log, "ignoring the columns %s\n", userinput.Truncate(fmt.Sprintf("%q", t.ignored), 200))
	}
	if t.usedZone {
		fmt.Fprintf(log, "reading times without a zone as %s\n", t.zone)
	}
	return nil
}

// isExportHeader reports whether a line is the header of an export of any version, unchanged. A spreadsheet that saves
// the file again may drop the last line break, but then it ends the other lines with CRLF.
func isExportHeader(line string) bool {
	endsAsExport := strings.HasSuffix(line, ",key_query\n") || strings.HasSuffix(line, ",key_query,request_quota\n")
	return strings.HasPrefix(line, "key,plan,used,remaining,burst,") && endsAsExport
}

// findColumns returns the index of each of columns that a header has, and the names of its other columns.
func findColumns(header, columns []string) (index map[string]int, others []string, err error) {
	index = map[string]int{}
	known := convert.All(columns, sheet.Name)
	for i, cell := range header {
		k := slices.Index(known, sheet.Name(cell))
		if k < 0 {
			others = append(others, cell)
			continue
		}
		if _, repeated := index[columns[k]]; repeated {
			return nil, nil, fmt.Errorf("the column %s is repeated: keep one", columns[k])
		}
		index[columns[k]] = i
	}
	for _, column := range optionalColumns {
		_, present := index[column.name]
		i := slices.IndexFunc(others, func(other string) bool { return resembles(other, column.words) })
		if !present && i >= 0 && slices.Contains(columns, column.name) {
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
