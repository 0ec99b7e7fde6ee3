// Package accesslog parses the access logs of web servers and yields their requests in time order.
//
// It reads the combined and common formats of nginx and Apache, and the JSON lines of Caddy and Traefik, in constant
// memory. Logs are untrusted: a string from this package may contain any bytes, so escape it before displaying it.
package accesslog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"
)

var (
	// ErrUnknownFormat means that none of the first 1000 lines of a source is a request.
	ErrUnknownFormat = errors.New("unknown log format")
	// ErrNoField means that no request has a value for Options.Field.
	ErrNoField = errors.New("no line has the field")
)

// Entry is one request. Strings are empty if the log has no value for them, and are truncated to 2048 bytes.
type Entry struct {
	Time      time.Time // in UTC. It is the start of the request, except for nginx, which logs the end.
	Address   string    // without a port
	Account   string
	Method    string // empty if the client sent no HTTP request
	Path      string // without the query. Percent signs are not decoded.
	Status    int
	Forwarded string // the header X-Forwarded-For
	Field     string // the value of Options.Field
	Coarse    bool   // the log has whole seconds only
}

// Source is one log, plain or compressed with gzip. Name appears in errors and in the Summary.
type Source struct {
	Name   string
	Reader io.Reader
}

// Options selects what to read in addition to the usual fields.
type Options struct {
	// Field fills Entry.Field. For JSON it is a path with dots, in any case, such as request.headers.X-Api-Key.
	// For the combined format it is user_agent, referer, forwarded or host.
	Field string
}

// Summary counts what Read has seen. Lines minus Unreadable minus TooLate is the number of entries.
type Summary struct {
	Lines      int64 `json:"lines"` // without empty lines
	Unreadable int64 `json:"unreadable"`
	// TooLate counts requests that were left out because their time is far from that of the lines around them.
	TooLate         int64    `json:"too_late"`
	FirstUnreadable Line     `json:"first_unreadable,omitzero"`
	Formats         []string `json:"formats"` // of "combined", "common", "Caddy" and "Traefik"
}

// Line is a line of a source, numbered from 1. Text is truncated to 300 bytes.
type Line struct {
	Name string `json:"name"`
	Line int64  `json:"line"`
	Text string `json:"text"`
}

// Read calls each for every request of the sources, in the order of time. The sources may come in any order, and may
// overlap. A line may be up to about 65,000 lines late. The function each may keep the entry.
//
// Read stops at the first error of a source or of each. It also returns ErrUnknownFormat and ErrNoField.
func Read(sources []Source, o Options, each func(*Entry) error) (Summary, error) {
	p := &parser{field: o.Field}
	err := merge(sources, p, each)
	if err != nil {
		return p.summary, err
	}
	if o.Field != "" && p.summary.Lines > 0 && !p.sawField {
		return p.summary, fmt.Errorf("%w %q. The combined format has user_agent, referer, forwarded and host. "+
			"For JSON give a path, such as request.headers.X-Api-Key (Caddy) or request_X-Api-Key (Traefik)",
			ErrNoField, o.Field)
	}
	return p.summary, nil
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
	w := window{each: each, summary: &p.summary, released: math.MinInt64}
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
	held     []held
	bytes    int
	added    int64
	released int64 // the time of the last entry that left
}

type held struct {
	time, order int64
	entry       *Entry
}

func (w *window) add(e *Entry) error {
	at := e.Time.UnixNano()
	if at < w.released {
		w.summary.TooLate++
		return nil
	}
	w.held = append(w.held, held{at, w.added, e})
	w.added++
	w.bytes += e.size()
	if len(w.held) < windowEntries && w.bytes < windowBytes {
		return nil
	}
	return w.release(len(w.held) / 2)
}

// release emits the n oldest entries.
func (w *window) release(n int) error {
	slices.SortFunc(w.held, func(a, b held) int {
		if a.time != b.time {
			return cmp.Compare(a.time, b.time)
		}
		return cmp.Compare(a.order, b.order)
	})
	for _, h := range w.held[:n] {
		w.released = h.time
		w.bytes -= h.entry.size()
		if err := w.each(h.entry); err != nil {
			return err
		}
	}
	w.held = slices.Delete(w.held, 0, n)
	return nil
}

func (e *Entry) size() int {
	return len(e.Address) + len(e.Account) + len(e.Method) + len(e.Path) + len(e.Forwarded) + len(e.Field)
}
