// Package errtext gives an error a second, plain text for operators and for callers of the HTTP API.
//
// A Go error message begins with a package name, which means nothing to those readers. The code that creates the error
// also supplies the plain text, so nothing has to parse messages.
package errtext

import (
	"errors"
	"fmt"
	"slices"
)

type withPlain struct {
	err   error
	plain string
}

func (e *withPlain) Error() string { return e.err.Error() }
func (e *withPlain) Unwrap() error { return e.err }
func (e *withPlain) Plain() string { return e.plain }

// With returns an error that wraps err, reads like err, and has the given plain text.
func With(err error, plain string) error { return &withPlain{err: err, plain: plain} }

// New returns an error that reads "pkg: text". Its plain text is text.
func New(pkg, text string) error { return In(pkg, errors.New(text)) }

// In wraps err in an error that reads "pkg: err". Its plain text is that of err.
func In(pkg string, err error) error { return With(fmt.Errorf("%s: %w", pkg, err), Plain(err)) }

// Errorf is like [fmt.Errorf]. The plain text of the result has the plain texts of the errors in args.
func Errorf(format string, args ...any) error {
	plainArgs := slices.Clone(args)
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			plainArgs[i] = errors.New(Plain(err))
		}
	}
	return With(fmt.Errorf(format, args...), fmt.Errorf(format, plainArgs...).Error())
}

// Plain returns the result of err's method Plain, or else err's whole text. It does not look at the errors that err
// wraps, because their texts lack what err has added.
func Plain(err error) string {
	if e, ok := err.(interface{ Plain() string }); ok {
		return e.Plain()
	}
	return err.Error()
}
