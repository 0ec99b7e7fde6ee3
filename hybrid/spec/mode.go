package spec

import (
	"fmt"
	"slices"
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

var (
	modes     = Enum{Kind: "mode", Names: []string{Hybrid: "hybrid", Strict: "strict", Split: "split"}}
	fallbacks = Enum{Kind: "fallback", Names: []string{
		FallbackShare: "share", FallbackWait: "wait", FallbackDeny: "deny", FallbackAllow: "allow",
	}}
)

// String returns the name of the mode.
func (m Mode) String() string { return modes.Name(int(m)) }

// MarshalText returns the name of the mode.
func (m Mode) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalText parses "hybrid", "strict" or "split".
func (m *Mode) UnmarshalText(b []byte) error {
	i, err := modes.Parse(string(b))
	*m = Mode(i)
	return err
}

// String returns the name of the fallback.
func (f Fallback) String() string { return fallbacks.Name(int(f)) }

// MarshalText returns the name of the fallback.
func (f Fallback) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// UnmarshalText parses "share", "wait", "deny" or "allow".
func (f *Fallback) UnmarshalText(b []byte) error {
	i, err := fallbacks.Parse(string(b))
	*f = Fallback(i)
	return err
}

// Enum maps the values of an enumerated type to their names.
type Enum struct {
	Kind  string   // what error messages call the type
	Names []string // indexed by value
}

// Name returns the name of a value.
func (e Enum) Name(value int) string {
	if value < len(e.Names) {
		return e.Names[value]
	}
	return fmt.Sprintf("invalid(%d)", value)
}

// Parse returns the value with the given name. The error wraps ErrLimit.
func (e Enum) Parse(name string) (int, error) {
	if value := slices.Index(e.Names, name); value >= 0 {
		return value, nil
	}
	return 0, limitError("%s %q does not exist; use one of %v", e.Kind, name, e.Names)
}
