// Package accesslog parses the access logs of web servers and yields their requests in time order.
//
// A format is a list of JSON fields or a regular expression. The combined format of nginx and Apache, the JSON of
// Caddy and Traefik, and gin's default log are built in. A line may be in the wrapper of Docker, Kubernetes or syslog.
// Memory use is constant. Logs are untrusted: a string from this package may contain any bytes, so escape it before
// displaying it.
package accesslog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

var (
	// ErrBadFormat means that Options.Format is invalid.
	ErrBadFormat = errors.New("--format")
	// ErrUnknownFormat means that none of the first 1000 lines of a source is a request, or that most of its requests
	// have an invalid value.
	ErrUnknownFormat = errors.New("unknown log format")
	// ErrNoField means that no request has a value for Options.Field, or for a field of Options.Format.
	ErrNoField = errors.New("no line has the field")
	// ErrOrder means that more than a twentieth of the requests, and more than ten, are too far out of order to be read.
	ErrOrder = errors.New("the log is not in the order of time")
)

// Entry is one request. Strings are empty if the log has no value for them, and are truncated to 2048 bytes.
type Entry struct {
	Time      time.Time // in UTC. nginx and Caddy log the end of the request, and most others its start.
	Address   string    // the IP address of the peer, possibly with a port
	Account   string
	Path      string // without the query. Percent signs are not decoded.
	Status    int
	Forwarded string // the value of Options.ClientHeader
	Field     string // the value of Options.Field
	Coarse    bool   // the log has whole seconds only
}

// Source is one log, plain or compressed with gzip. Name appears in errors and in the Summary.
type Source struct {
	Name   string
	Reader io.Reader
}

// Options says how to read a log. The zero value recognizes the built-in formats.
type Options struct {
	// Format locates the fields time, address, path, status, account and forwarded, of which the first two are
	// required. It is a list such as "time=ts,address=client.ip" for JSON, or a regular expression with named groups.
	// The address may be a list as in X-Forwarded-For, whose last entry is the peer.
	Format string
	// Field fills Entry.Field. For JSON it is a path with dots, in any case, such as request.headers.X-Tenant.
	// Otherwise it names a group. The combined format has user_agent, referer and host.
	Field string
	// ClientHeader names the header in the field forwarded. The default is X-Forwarded-For.
	ClientHeader string
}

// Summary counts what Read has seen. Lines minus Unreadable minus TooLate is the number of entries.
type Summary struct {
	Lines      int64 `json:"lines"` // without empty lines, and with those that syslog has folded
	Unreadable int64 `json:"unreadable"`
	// TooLate counts requests that were left out because their time is far from that of the lines around them.
	TooLate         int64    `json:"too_late"`
	FirstUnreadable Line     `json:"first_unreadable,omitzero"`
	Formats         []string `json:"formats"` // of "combined", "Caddy", "Traefik", "gin" and "custom"
}

// Line is a line of a source, numbered from 1. Text is truncated to 300 bytes.
type Line struct {
	Name   string `json:"name"`
	Line   int64  `json:"line"`
	Text   string `json:"text"`
	Reason string `json:"reason"` // why it is unreadable
}

// Read calls each for every request of the sources, in the order of time. The sources may come in any order, and may
// overlap. A line may be up to about 65,000 lines late. The function each may keep the entry.
//
// Read stops at the first error of a source or of each. It also returns the errors of this package.
func Read(sources []Source, o Options, each func(*Entry) error) (Summary, error) {
	p, err := newParser(o)
	if err != nil {
		return Summary{}, err
	}
	if err := merge(sources, p, each); err != nil {
		return p.summary, err
	}
	if s := p.summary; s.TooLate > max(10, (s.Lines-s.Unreadable)/20) {
		return s, fmt.Errorf("%w: %d of %d lines would be left out. If the newest lines come first, reverse the log "+
			"with tac. Give rotated logs as arguments, not in one pipe", ErrOrder, s.TooLate, s.Lines)
	}
	return p.summary, p.checkFields()
}

// merge always reads from the source that is furthest behind, and leaves the exact order to the window.
func merge(sources []Source, p *parser, each func(*Entry) error) error {
	var files []*file
	for _, s := range sources {
		f, err := open(s, p)
		if err != nil {
			return err
		}
		files = append(files, f)
	}
	w := window{each: each, summary: &p.summary}
	for {
		files = slices.DeleteFunc(files, (*file).done)
		if len(files) == 0 {
			return w.release(len(w.held))
		}
		behind := slices.MinFunc(files, func(a, b *file) int { return cmp.Compare(a.clock, b.clock) })
		if err := behind.feed(&w); err != nil {
			return err
		}
	}
}

// A full window releases its older half.
const (
	windowEntries = 1 << 17
	windowBytes   = 32 << 20 // of strings
)

// window sorts entries that come slightly out of order. Entries of the same time keep their order.
type window struct {
	each     func(*Entry) error
	summary  *Summary
	held     []*Entry
	bytes    int
	released time.Time // the time of the last entry that left
}

func (w *window) add(e *Entry) error {
	if e.Time.Before(w.released) {
		w.summary.TooLate++
		return nil
	}
	w.held = append(w.held, e)
	w.bytes += e.size()
	if len(w.held) < windowEntries && w.bytes < windowBytes {
		return nil
	}
	return w.release(len(w.held) / 2)
}

// release emits the n oldest entries.
func (w *window) release(n int) error {
	slices.SortStableFunc(w.held, earlierFirst)
	for _, e := range w.held[:n] {
		w.released = e.Time
		w.bytes -= e.size()
		if err := w.each(e); err != nil {
			return err
		}
	}
	w.held = slices.Delete(w.held, 0, n)
	return nil
}

func earlierFirst(a, b *Entry) int { return a.Time.Compare(b.Time) }

func (e *Entry) size() int {
	return len(e.Address) + len(e.Account) + len(e.Path) + len(e.Forwarded) + len(e.Field)
}
