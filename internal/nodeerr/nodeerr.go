// Package nodeerr names the exact causes of errors.
//
// Users match a few classes, such as jatah.ErrInvalid. Our own layers need the cause, for example to name the bad
// field of an HTTP request. The engine names its own causes.
package nodeerr

import (
	"errors"
	"fmt"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/spec"
)

// The root package exports these classes. It has the other classes from hybrid and cluster.
var (
	ErrUnknownOverride = errors.New("jatah: unknown override")
	ErrChanged         = errors.New("jatah: the limit was changed concurrently")
)

// These causes wrap jatah.ErrInvalid.
var (
	ErrUnknownNode = fmt.Errorf("%w: unknown node", hybrid.ErrInvalid)
	ErrCursor      = fmt.Errorf("%w: bad cursor", hybrid.ErrInvalid)
	ErrAlive       = fmt.Errorf("%w: the member is alive", hybrid.ErrInvalid)
)

// These causes wrap jatah.ErrInvalidLimit.
var (
	ErrDefined = fmt.Errorf("%w: the program or file of this node or its servers defines the limit", spec.ErrInvalidLimit)
	ErrFull    = fmt.Errorf("%w: capacity exceeded", spec.ErrInvalidLimit)

	ErrPlanInUse = fmt.Errorf("%w: a plan is in use", spec.ErrInvalidLimit)
)

// ErrStateLocked means that another process uses this node's state file. It wraps jatah.ErrConfig.
var ErrStateLocked = fmt.Errorf("%w: the state is in use", cluster.ErrConfig)

// ErrNotSaved means that the file of published limits and overrides could not be written.
var ErrNotSaved = errtext.New("jatah", "published limits and overrides not written")

// ErrUnconfirmed means that only an instance is known to have a change. It wraps jatah.ErrNoAnswer.
var ErrUnconfirmed = Explain(hybrid.ErrNoAnswer, "no server has confirmed the change, so it may apply only on this "+
	"node, and be lost; try again")

// ErrNotReady is wrapped by every error of jatah.Node.Ready.
var ErrNotReady = errors.New("jatah: not ready")

// LimitError says which limit of a set was rejected.
type LimitError struct {
	Limit string // the name as it was given, even if it is not valid
	Err   error  // wraps jatah.ErrInvalidLimit
}

// Error returns the text of Err.
func (e *LimitError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *LimitError) Unwrap() error { return e.Err }

// Explain returns an error that matches the class and reads "class: detail". It formats the detail like [fmt.Errorf].
func Explain(class error, format string, args ...any) error {
	detail := fmt.Errorf(format, args...)
	return errtext.With(fmt.Errorf("%w: %w", class, detail), detail.Error())
}
