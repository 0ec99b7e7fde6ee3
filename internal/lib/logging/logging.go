// Package logging makes Jatah's lines recognizable in the log of an application.
//
// A package that accepts a logger from the application, or needs the default one, calls [Labeled]. The label is an
// attribute and not a prefix, so that a message is the same as in the server's log.
package logging

import (
	"cmp"
	"log/slog"
)

// Labeled returns a logger that adds library=jatah to each line of log. A nil log means [slog.Default].
//
// A logger from this package is returned unchanged, so a line has one label however many packages pass the logger on.
func Labeled(log *slog.Logger) *slog.Logger {
	log = cmp.Or(log, slog.Default())
	if _, ok := log.Handler().(final); ok {
		return log
	}
	// The key is not "component" or "logger", because many applications set those, and slog would write them twice.
	return slog.New(final{log.With("library", "jatah").Handler()})
}

// Unlabeled returns a logger to which [Labeled] adds nothing. It is for the server, whose log has only Jatah's lines.
func Unlabeled(log *slog.Logger) *slog.Logger { return slog.New(final{log.Handler()}) }

// final marks a handler that needs no further label, and all handlers that are derived from it.
type final struct{ slog.Handler }

func (h final) WithAttrs(attrs []slog.Attr) slog.Handler { return final{h.Handler.WithAttrs(attrs)} }

func (h final) WithGroup(name string) slog.Handler { return final{h.Handler.WithGroup(name)} }
