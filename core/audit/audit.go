// Package audit describes administrative changes for the audit log: who made them, and what they were.
package audit

import (
	"context"
	"strconv"
	"strings"
	"unicode"

	"github.com/jatah-io/jatah/internal/display"
)

// Change describes an administrative change, for the audit log.
type Change struct {
	Action string // such as OverrideSet
	Limit  string // may be empty
	Key    string // as given to Take; may be empty
	Text   string // further details; may be empty
}

// The actions of a Change. They are also the kinds of its event.
const (
	OverrideSet     = "override set"
	OverrideRemoved = "override removed"
	KeyReset        = "key reset"
	LimitPublished  = "limit published"
	LimitRemoved    = "limit removed"
	MemberForgotten = "member forgotten"
	BanLifted       = "ban lifted"
)

// maxActor is the longest name of an actor in bytes.
const maxActor = 160

type actorKey struct{}

// WithActor returns a context that names who makes a change. It cuts a long name, and makes it printable.
func WithActor(ctx context.Context, who string) context.Context {
	return context.WithValue(ctx, actorKey{}, display.Truncate(Printable(who), maxActor))
}

// Actor returns the name that WithActor gave. Without one, it names the program that runs the node.
func Actor(ctx context.Context, node string) string {
	if who, _ := ctx.Value(actorKey{}).(string); who != "" {
		return who
	}
	return "the program of " + node
}

// Printable writes line breaks and other control characters as in a Go string. So a caller's text cannot forge a line
// of the log, or steer a terminal.
func Printable(text string) string {
	var b strings.Builder
	for _, r := range text {
		if unicode.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
