// Package errtext gives an error a second text, its message, for operators and for callers of the HTTP API.
//
// The text of a Go error begins with a package name, which means nothing to those readers. The code that creates the
// error also supplies the message, so nothing has to parse errors.
package errtext

import (
	"errors"
	"fmt"
	"slices"
)

type withMessage struct {
	err     error
	message string
}

func (e *withMessage) Error() string   { return e.err.Error() }
func (e *withMessage) Unwrap() error   { return e.err }
func (e *withMessage) Message() string { return e.message }

// With returns an error that wraps err, reads like err, and has the given message.
func With(err error, message string) error { return &withMessage{err: err, message: message} }

// New returns an error that reads "pkg: text". Its message is text.
func New(pkg, text string) error { return In(pkg, errors.New(text)) }

// In wraps err in an error that reads "pkg: err". Its message is that of err.
func In(pkg string, err error) error { return With(fmt.Errorf("%s: %w", pkg, err), Message(err)) }

// Errorf is like [fmt.Errorf]. The message of the result has the messages of the errors in args.
func Errorf(format string, args ...any) error {
	messageArgs := slices.Clone(args)
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			messageArgs[i] = errors.New(Message(err))
		}
	}
	return With(fmt.Errorf(format, args...), fmt.Errorf(format, messageArgs...).Error())
}

// Message returns the result of err's method Message, or else err's whole text. It does not look at the errors that err
// wraps, because their texts lack what err has added.
func Message(err error) string {
	if e, ok := err.(interface{ Message() string }); ok {
		return e.Message()
	}
	return err.Error()
}
