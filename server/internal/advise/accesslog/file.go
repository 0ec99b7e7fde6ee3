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
	"strconv"
	"time"

	"github.com/jatah-io/jatah/server/internal/plaintext"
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

	unwrapper unwrapper
	previous  *Entry // of the last line; nil if that was no request
	repeats   int    // how often previous must still be queued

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
	var plain io.Reader = f.in
	if string(magic) == "\x1f\x8b" {
		if plain, err = gzip.NewReader(f.in); err != nil {
			return nil, fmt.Errorf("read %s: %w", s.Name, err)
		}
	}
	f.in = bufio.NewReaderSize(plaintext.NewReader(plain), bufferSize)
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
	sorted := slices.SortedFunc(slices.Values(entries), earlierFirst)
	return sorted[len(sorted)/2].Time
}

// fill reads lines until the queue holds a batch and its lookahead.
func (f *file) fill() error {
	for (!f.ended || f.repeats > 0) && len(f.queue) < batch+lookahead {
		if f.repeats > 0 {
			f.repeats--
			f.parser.summary.Lines++
			f.queue = append(f.queue, new(*f.previous))
			continue
		}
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
	if f.previous != nil && bytes.Contains(line, []byte("message repeated")) { // the pattern alone is too slow
		if match := foldedLine.FindSubmatch(line); match != nil {
			f.repeats, _ = strconv.Atoi(string(match[1]))
			return
		}
	}
	e, err := f.parse(line)
	if errors.Is(err, errBlank) {
		return
	}
	f.previous = e
	summary := &f.parser.summary
	summary.Lines++
	if err == nil {
		f.readable++
		f.queue = append(f.queue, e)
		return
	}
	line = bytes.TrimSpace(line)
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

// parse looks for a wrapper only if the line itself is no request, because a custom format may describe the wrapper.
func (f *file) parse(line []byte) (*Entry, error) {
	if bytes.HasPrefix(line, []byte("\x1b")) && f.parser.Format == "" { // a terminal's code could pass for part of a host
		line = line[len(linePrefix.Find(line)):]
	}
	e, err := f.parser.parse(line)
	if err == nil || errors.Is(err, errBlank) || errors.Is(err, errTooLong) {
		return e, err
	}
	inner, wrapped := f.unwrapper.unwrap(bytes.TrimRight(line, "\r\n"))
	if !wrapped {
		return nil, err
	}
	e, innerErr := f.parser.parse(inner)
	// A line may only look wrapped, as when it begins with a time. Then its own invalid value is the better reason.
	if innerErr == nil || errors.Is(innerErr, errBlank) || errors.Is(innerErr, errInvalid) {
		return e, innerErr
	}
	return nil, err
}
