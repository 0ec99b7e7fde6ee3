package hybrid

import (
	"errors"
	"fmt"

	"github.com/jatah-io/jatah/internal/errtext"
)

// Errors that a [Decision] or a call of this package may carry.
var (
	// ErrInvalid is wrapped by every error about a wrong call.
	ErrInvalid = errors.New("jatah: invalid request")
	// ErrNegativeCost says that a cost, refund or charge was below zero.
	ErrNegativeCost = fmt.Errorf("%w: the cost must not be negative", ErrInvalid)
	// ErrKeyEmpty says that a key has no bytes.
	ErrKeyEmpty = fmt.Errorf("%w: the key is empty", ErrInvalid)
	// ErrKeyTooLong says that a key has more than MaxKey bytes.
	ErrKeyTooLong = fmt.Errorf("%w: the key is longer than %d bytes", ErrInvalid, MaxKey)
	// ErrClosed says that the engine has been closed.
	ErrClosed = errors.New("jatah: the node is closed")
	// ErrSpec is wrapped by every error about the definition of a limit.
	ErrSpec = errors.New("jatah: bad limit")
	// ErrUnreachable says that the owner of a key did not answer in time.
	ErrUnreachable = errors.New("jatah: the owner of the key did not answer")
	// ErrUndecided says that no owner could decide a request, and the fallback does not let it in.
	// The key may well be within its limit: try again after Decision.RetryAfter.
	ErrUndecided = errors.New("jatah: undecided: no owner of the key can decide now; try again")
	// ErrOverflow says that a new key found no room in a full table.
	ErrOverflow = errors.New("jatah: the table of keys is full")
)

// Mode says who decides a request. The zero value is Hybrid.
type Mode uint8

// The modes of a limit.
const (
	Hybrid Mode = iota // credit from the owner, spent locally
	Strict             // the owner decides each request
	Split              // a node's own share, without talking to anybody
)

// Fallback says how a node decides when it has no credit and the owner of the key is silent.
// The zero value is FallbackShare.
type Fallback uint8

// The fallbacks of a limit.
const (
	FallbackShare Fallback = iota // a stand-in, or a small bucket of the node's own; what they let in is owed
	FallbackWait                  // refuse with ErrUndecided
	FallbackDeny                  // refuse
	FallbackAllow                 // admit
)

// Source says how a decision was made.
type Source uint8

// The sources of a decision.
const (
	SourceLocal Source = iota // in local memory: credit, a repeated denial, or this node's own key or share
	SourceOwner               // by another node as the owner; in a cluster in mode Strict, by any owner
	SourceShare               // fallback: from the node's own bucket or a stand-in's; owed to the owner
	SourceDeny                // fallback: deny
	SourceAllow               // fallback: allow, or no room for the key with OverflowAllow
	numSources
)

// Sources is the number of different sources, for tables indexed by Source.
const Sources = int(numSources)

var (
	modeNames     = [...]string{Hybrid: "hybrid", Strict: "strict", Split: "split"}
	fallbackNames = [...]string{
		FallbackShare: "share", FallbackWait: "wait", FallbackDeny: "deny", FallbackAllow: "allow",
	}
	sourceNames = [...]string{SourceLocal: "local", SourceOwner: "owner", SourceShare: "share",
		SourceDeny: "deny", SourceAllow: "allow"}
)

func name(names []string, i int) string {
	if i < len(names) {
		return names[i]
	}
	return fmt.Sprintf("invalid(%d)", i)
}

func parse(what string, names []string, s string) (int, error) {
	for i, n := range names {
		if n == s {
			return i, nil
		}
	}
	problem := fmt.Sprintf("%s %q does not exist; use one of %v", what, s, names)
	return 0, errtext.With(fmt.Errorf("%w: %s", ErrSpec, problem), problem)
}

// String returns the name of the mode.
func (m Mode) String() string { return name(modeNames[:], int(m)) }

// String returns the name of the fallback.
func (f Fallback) String() string { return name(fallbackNames[:], int(f)) }

// String returns the name of the source.
func (s Source) String() string { return name(sourceNames[:], int(s)) }

// ParseMode reads "hybrid", "strict" or "split".
func ParseMode(s string) (Mode, error) {
	i, err := parse("mode", modeNames[:], s)
	return Mode(i), err
}

// ParseFallback reads "share", "wait", "deny" or "allow".
func ParseFallback(s string) (Fallback, error) {
	i, err := parse("fallback", fallbackNames[:], s)
	return Fallback(i), err
}

// MarshalText writes the mode's name.
func (m Mode) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalText reads what ParseMode reads.
func (m *Mode) UnmarshalText(b []byte) (err error) {
	*m, err = ParseMode(string(b))
	return err
}

// MarshalText writes the fallback's name.
func (f Fallback) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// UnmarshalText reads what ParseFallback reads.
func (f *Fallback) UnmarshalText(b []byte) (err error) {
	*f, err = ParseFallback(string(b))
	return err
}
