// Package sheet reads a table of text as a spreadsheet or a database writes it: its header, its rows, and the numbers
// and times in its cells. A value that could mean two things is an error, never a guess.
package sheet

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

const (
	maxRow   = 1 << 20 // bytes. A row costs about 50 times as much memory if it has only separators.
	maxTitle = 100     // lines above the header
)

// ErrNoHeader is the error of [Open] for a text in which it finds no header.
var ErrNoHeader = errors.New("no line names the columns")

// An Error is a mistake in one line.
type Error struct {
	Line int // counts from 1
	Err  error
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }

func (e *Error) Unwrap() error { return e.Err }

// A Row has a cell for each column, without the spaces around it.
type Row struct {
	Line  int
	Cells []string
}

// A Reader reads the rows below a header.
type Reader struct {
	Header    Row
	RawHeader string // the header's line, with its line break
	Title     []Row  // the lines above the header that have text
	Separator rune

	source *source
	rows   *csv.Reader

	width int // of the header, with the empty cells at its end
	count int // of the rows so far
	first struct{ line, width int }
}

// Open reads UTF-8 text up to its header: the first line that isHeader accepts, once it is split at commas, semicolons,
// tabs or bars.
func Open(text io.Reader, isHeader func(cells []string) bool) (*Reader, error) {
	r := &Reader{source: &source{Reader: text}}
	lines := bufio.NewReader(r.source)
	var above []string
	for len(above) <= maxTitle {
		line, err := lines.ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, &Error{len(above) + 1, err}
		}
		for _, r.Separator = range ",;\t|" {
			all := r.split(line)
			if cells := trim(all); isHeader(cells) {
				r.Header, r.RawHeader, r.width = Row{len(above) + 1, cells}, line, len(all)
				r.setTitle(above)
				r.rows = r.newCSV(lines)
				return r, nil
			}
		}
		if err != nil {
			break
		}
		above = append(above, line)
	}
	return nil, ErrNoHeader
}

func (r *Reader) setTitle(lines []string) {
	for i, line := range lines {
		if cells := trim(r.split(line)); len(cells) > 0 {
			r.Title = append(r.Title, Row{i + 1, r.pad(cells)})
		}
	}
}

func (r *Reader) newCSV(text io.Reader) *csv.Reader {
	in := csv.NewReader(text)
	in.Comma = r.Separator
	in.FieldsPerRecord = -1
	in.TrimLeadingSpace = r.Separator != '\t' // it would swallow empty cells
	return in
}

// split returns the cells of one line, or none if its quotes do not fit the separator.
func (r *Reader) split(line string) []string {
	cells, err := r.newCSV(strings.NewReader(line)).Read()
	if err != nil {
		return nil
	}
	return cells
}

// trim drops the spaces around each cell, and the empty cells at the end.
func trim(cells []string) []string {
	end := 0
	for i := range cells {
		if cells[i] = strings.TrimSpace(cells[i]); cells[i] != "" {
			end = i + 1
		}
	}
	return cells[:end]
}

func (r *Reader) pad(cells []string) []string {
	return append(cells, make([]string, max(0, len(r.Header.Cells)-len(cells)))...)
}

// decoration matches the rules and footers that the shells of databases print.
var decoration = regexp.MustCompile(`^(--[-+]*|\(\d+ rows?( affected)?\))$`)

// Read returns the next row, or io.EOF. It skips empty rows, decorations, and the header where it is repeated, as in
// files that were joined. Any other error is an [*Error].
func (r *Reader) Read() (Row, error) {
	for {
		r.source.inRow = 0
		cells, err := r.rows.Read()
		if errors.Is(err, io.EOF) {
			if r.count == 1 && r.first.width > r.width { // one row shows no habit: see checkWidth
				return Row{}, r.tooWide(r.first.line, r.first.width)
			}
			return Row{}, io.EOF
		}
		if syntax, ok := errors.AsType[*csv.ParseError](err); ok {
			return Row{}, &Error{r.Header.Line + syntax.StartLine, errQuotes}
		}
		line := 1
		if len(cells) > 0 {
			line, _ = r.rows.FieldPos(0)
		}
		line += r.Header.Line
		width := len(cells)
		switch cells = trim(cells); {
		case err != nil:
			return Row{}, &Error{line, err}
		case len(cells) > len(r.Header.Cells):
			return Row{}, r.tooWide(line, len(cells))
		case slices.ContainsFunc(cells, isContent) && !slices.Equal(cells, r.Header.Cells):
			return Row{line, r.pad(cells)}, r.checkWidth(line, width)
		}
	}
}

// checkWidth rejects a row that is wider than the header, even if its extra cells are empty. A separator within a
// value, as in "acme,1,200,", has then moved all later values. The exception is a program that ends every row with a
// separator, so that all rows are equally wide.
func (r *Reader) checkWidth(line, width int) error {
	if r.count++; r.count == 1 {
		r.first.line, r.first.width = line, width
	}
	switch {
	case width > max(r.first.width, r.width):
		return r.tooWide(line, width)
	case r.first.width > max(width, r.width):
		return r.tooWide(r.first.line, r.first.width)
	}
	return nil
}

func (r *Reader) tooWide(line, width int) error {
	return &Error{line, fmt.Errorf("the row has %d cells, but the header names %d: put a cell that contains %q in "+
		"quotes, and name or remove each extra cell", width, len(r.Header.Cells), r.Separator)}
}

func isContent(cell string) bool { return cell != "" && !decoration.MatchString(cell) }

// EndsInLineBreak reports whether the text did. Call it after Read has returned io.EOF.
func (r *Reader) EndsInLineBreak() bool { return r.source.last == '\n' }

var (
	errQuotes  = errors.New(`a quote is out of place or not closed: write a cell with quotes as in "5"" disk"`)
	errLongRow = fmt.Errorf("the row is longer than %d MiB: check its quotes, and that this is the right file", maxRow>>20)
)

// source bounds a row, because package csv holds a row of any length.
type source struct {
	io.Reader
	inRow int // bytes read since the row began. Buffering makes it inexact by a few KiB.
	last  byte
}

func (s *source) Read(p []byte) (int, error) {
	if s.inRow > maxRow {
		return 0, errLongRow
	}
	n, err := s.Reader.Read(p)
	if n > 0 {
		s.inRow += n
		s.last = p[n-1]
	}
	return n, err
}

// Name returns the letters and digits of a column's name in lower case, so that "Reset At" is the same as "reset_at".
func Name(column string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, column)
}
