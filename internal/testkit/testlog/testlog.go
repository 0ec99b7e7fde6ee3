// Package testlog records a log, so that a test can check levels and attributes instead of sentences.
package testlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/jatah-io/jatah/internal/lib/logging"
)

// Log keeps the records of level Info and above. The zero value is an empty log. It is safe for concurrent use.
type Log struct {
	mu      sync.Mutex
	records []Record
}

// Record is one line of a log.
type Record struct {
	Level   slog.Level
	Message string
	Attrs   map[string]any // by key, without the names of groups
}

// Logger returns a logger that writes to the log. Jatah neither labels nor queues its lines. A caller waits only
// briefly for a queued line, so on a busy machine a test would look for it too early.
func (l *Log) Logger() *slog.Logger { return logging.Direct(logging.Unlabeled(slog.New(l.Handler()))) }

// Handler returns a handler that writes to the log, and that Jatah treats like an application's.
func (l *Log) Handler() slog.Handler { return handler{log: l} }

// Find returns the records of the level that have all the attributes. An attribute is "key" or "key=value".
// The value is compared with what fmt.Sprint prints.
func (l *Log) Find(level slog.Level, attrs ...string) []Record {
	return slices.DeleteFunc(l.all(), func(r Record) bool { return r.Level != level || !r.has(attrs) })
}

// Count returns the number of records that [Log.Find] finds.
func (l *Log) Count(level slog.Level, attrs ...string) int { return len(l.Find(level, attrs...)) }

// CountErrors returns the number of records of the level with an attribute that matches target by errors.Is.
func (l *Log) CountErrors(level slog.Level, target error) (n int) {
	for _, r := range l.Find(level) {
		if r.wraps(target) {
			n++
		}
	}
	return n
}

// String returns one line for each record, for the message of a failure.
func (l *Log) String() string {
	var text strings.Builder
	for _, r := range l.all() {
		fmt.Fprintln(&text, r.Level, r.Message, r.Attrs)
	}
	return text.String()
}

func (l *Log) all() []Record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.records)
}

func (r Record) has(attrs []string) bool {
	for _, attr := range attrs {
		key, want, withValue := strings.Cut(attr, "=")
		value, found := r.Attrs[key]
		if !found {
			return false
		}
		if withValue && fmt.Sprint(value) != want {
			return false
		}
	}
	return true
}

func (r Record) wraps(target error) bool {
	for _, value := range r.Attrs {
		if err, ok := value.(error); ok && errors.Is(err, target) {
			return true
		}
	}
	return false
}

type handler struct {
	log   *Log
	attrs []slog.Attr // of Logger.With
}

func (h handler) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }

func (h handler) WithGroup(string) slog.Handler { return h }

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{log: h.log, attrs: slices.Concat(h.attrs, attrs)}
}

func (h handler) Handle(_ context.Context, from slog.Record) error {
	r := Record{Level: from.Level, Message: from.Message, Attrs: map[string]any{}}
	for _, attr := range slices.AppendSeq(slices.Clone(h.attrs), from.Attrs) {
		r.Attrs[attr.Key] = attr.Value.Resolve().Any()
	}
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	h.log.records = append(h.log.records, r)
	return nil
}
