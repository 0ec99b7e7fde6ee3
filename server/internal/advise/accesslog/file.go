package accesslog

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"
)

const (
	bufferSize = 64 << 10
	maxLine    = 1 << 20 // bytes. A longer line is unreadable.
	maxShown   = 300     // bytes of an unreadable line
	patience   = 1000    // lines of a source before its format counts as unknown
	batch      = 64      // entries that a source gives in one turn
	lookahead  = 9       // entries against which the time of the entry before them is checked
)

// file reads the entries of one source in the order of its lines.
type file struct {
	name   string
	in     *bufio.Reader
	parser *parser
	line   int64 // the number of the last line
	ended  bool

	readable, invalid int64 // lines
	first             Line  // the first line with an invalid value, or else the first unreadable line

	queue []*Entry
	clock int64     // the earliest time in the queue. One time in the future must not hold the source back.
	last  time.Time // of the last entry with a plausible time
}

func open(s Source, p *parser) (*file, error) {
	f := &file{name: s.Name, in: bufio.NewReaderSize(s.Reader, bufferSize), parser: p}
	magic, err := f.in.Peek(2)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read %s: %w", s.Name, err)
	}
	if string(magic) == "\x1f\x8b" {
		plain, err := gzip.NewReader(f.in)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", s.Name, err)
		}
		f.in = bufio.NewReaderSize(plain, bufferSize)
	}
	err = f.fill()
	return f, err
}

func (f *file) done() bool { return len(f.queue) == 0 }

// feed moves one batch into the window.
func (f *file) feed(w *window) error {
	n := min(batch, len(f.queue))
	for i, e := range f.queue[:n] {
		if implausibleTime(e.Time, f.last, f.queue[i+1:]) {
			f.parser.summary.TooLate++
			continue
		}
		f.last = e.Time
		if err := w.add(e); err != nil {
			return err
		}
	}
	f.queue = slices.Delete(f.queue, 0, n)
	return f.fill()
}

// implausibleTime reports whether t is implausible given the preceding time and the following entries. A gap in the log
// is not, because the lines after it agree with each other.
func implausibleTime(t, before time.Time, after []*Entry) bool {
	const (
		slack   = time.Hour
		farAway = 30 * 24 * time.Hour // for the first and last lines, which have neighbors on one side only
	)
	hasBefore := !before.IsZero()
	if hasBefore && t.Sub(before).Abs() <= slack {
		return false
	}
	if len(after) < 3 {
		return hasBefore && t.Sub(before).Abs() > farAway
	}
	next := medianTime(after[:min(lookahead, len(after))])
	if t.Sub(next) > slack {
		return true
	}
	if !hasBefore {
		return next.Sub(t) > farAway
	}
	return t.Before(before) && next.Sub(t) > slack
}

func medianTime(entries []*Entry) time.Time {
	sorted := slices.Clone(entries)
	slices.SortFunc(sorted, func(a, b *Entry) int { return a.Time.Compare(b.Time) })
	return sorted[len(sorted)/2].Time
}

// fill reads lines until the queue holds a batch and its lookahead.
func (f *file) fill() error {
	for !f.ended && len(f.queue) < batch+lookahead {
		line, err := f.readLine()
		f.ended = errors.Is(err, io.EOF)
		if err != nil && !f.ended {
			return fmt.Errorf("read %s after line %d: %w", f.name, f.line, err)
		}
		f.take(line)
		if f.formatMismatch() {
			return fmt.Errorf("%s:%d: %w: %s. The line is %q. Specify the fields with --format; "+
				"see jatah advise --help", f.name, f.first.Line, ErrUnknownFormat, f.first.Reason, f.first.Text)
		}
	}
	f.clock = math.MaxInt64
	for _, e := range f.queue {
		f.clock = min(f.clock, e.Time.UnixNano())
	}
	return nil
}

// formatMismatch reports whether the format does not fit the source. Lines that are not requests, such as a server's
// own messages, may be the majority.
func (f *file) formatMismatch() bool {
	seenEnough := f.ended || f.line-f.first.Line >= patience
	return f.first.Line > 0 && seenEnough && (f.readable == 0 || f.invalid > f.readable)
}

// readLine returns the next line. It drops the end of a line that is longer than maxLine.
func (f *file) readLine() ([]byte, error) {
	line, err := f.in.ReadSlice('\n')
	if !errors.Is(err, bufio.ErrBufferFull) {
		return line, err
	}
	long := slices.Clone(line)
	for errors.Is(err, bufio.ErrBufferFull) {
		line, err = f.in.ReadSlice('\n')
		if len(long) <= maxLine {
			long = append(long, line...)
		}
	}
	return long, err
}

// take counts a line, and queues its entry.
func (f *file) take(line []byte) {
	f.line++
	tooLong := len(line) > maxLine
	if f.line == 1 {
		line = bytes.TrimPrefix(line, []byte("\xef\xbb\xbf")) // a byte order mark
	}
	line = bytes.TrimSpace(line)
	if len(line) == 0 {
		return
	}
	summary := &f.parser.summary
	summary.Lines++
	e, err := (*Entry)(nil), errTooLong
	if !tooLong {
		e, err = f.parser.parse(line)
	}
	if err == nil {
		f.readable++
		f.queue = append(f.queue, e)
		return
	}
	isInvalid := errors.Is(err, errInvalid)
	if f.first.Line == 0 || isInvalid && f.invalid == 0 {
		f.first = Line{Name: f.name, Line: f.line, Text: string(line[:min(len(line), maxShown)]), Reason: err.Error()}
	}
	if isInvalid {
		f.invalid++
	}
	if summary.Unreadable == 0 {
		summary.FirstUnreadable = f.first
	}
	summary.Unreadable++
}
