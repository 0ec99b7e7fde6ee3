// Package logging makes Jatah's lines recognizable in the log of an application, and keeps a blocked log, such as a
// pipe that nobody reads, from stalling a node.
//
// A package that accepts a logger from the application, or needs the default one, calls [Labeled]. The label is an
// attribute and not a prefix, so that a message is the same as in the server's log.
//
// Nodes log under locks that requests and other nodes wait for. So lines pass through a queue, which drops and counts
// them when it is full. Records that must not be lost use [Audit] or [Direct].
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
	return Unlabeled(log.With("library", "jatah"))
}

// Unlabeled returns a logger to which [Labeled] adds nothing. It is for the server, whose log has only Jatah's lines.
func Unlabeled(log *slog.Logger) *slog.Logger {
	return slog.New(final{log.Handler(), &queue{}, diagnostic})
}

// Audit returns a logger whose lines are never dropped. Call [Await] once no lock is held, which bounds the queue.
func Audit(log *slog.Logger) *slog.Logger { return handlerOf(log).as(audit) }

// Direct returns a logger that bypasses the queue, for a goroutine that nothing waits for.
func Direct(log *slog.Logger) *slog.Logger { return handlerOf(log).as(direct) }

// A kind says what becomes of a line while the log is blocked.
type kind int

const (
	diagnostic kind = iota
	audit
	direct
)

func handlerOf(log *slog.Logger) final {
	h, _ := Labeled(log).Handler().(final) // Labeled returns no other type
	return h
}

// final marks a handler that needs no further label, and all handlers that are derived from it. They share one queue.
type final struct {
	slog.Handler
	queue *queue
	kind  kind
}

func (h final) as(k kind) *slog.Logger { return slog.New(final{h.Handler, h.queue, k}) }

func (h final) WithAttrs(attrs []slog.Attr) slog.Handler {
	return final{h.Handler.WithAttrs(attrs), h.queue, h.kind}
}

func (h final) WithGroup(name string) slog.Handler {
	return final{h.Handler.WithGroup(name), h.queue, h.kind}
}
