package spec

import (
	"fmt"
	"slices"
)

// Mode determines which node decides a request. The zero value is Auto.
type Mode uint8

// The modes of a limit. Their numbers are part of messages and state files.
const (
	Auto   Mode = iota // like Hybrid, but a limit that refills slowly gets no allowances
	Strict             // the owner decides each request
	Split              // each node decides on its own share, without coordination
	Hybrid             // each node spends escrow locally, and forwards the request if it has none
)

// UsesEscrow reports whether nodes may get allowances or grants in a mode.
func UsesEscrow(m Mode) bool { return m == Auto || m == Hybrid }

// Fallback determines how a node decides when it has no escrow for a key and the key's owner is unresponsive. The zero
// value is FallbackShare.
type Fallback uint8

// The fallbacks of a limit.
const (
	FallbackShare Fallback = iota // an acting owner or the node's local share decides; the owner is charged later
	FallbackWait                  // fail as unavailable
	FallbackDeny                  // deny
	FallbackAllow                 // admit
)

var (
	modes = Enum[Mode]{Kind: "mode", Names: []string{
		Auto: "auto", Strict: "strict", Split: "split", Hybrid: "hybrid",
	}}
	fallbacks = Enum[Fallback]{Kind: "fallback", Names: []string{
		FallbackShare: "share", FallbackWait: "wait", FallbackDeny: "deny", FallbackAllow: "allow",
	}}
)

// String returns the name of the mode.
func (m Mode) String() string { return modes.Name(m) }

// MarshalText returns the name of the mode.
func (m Mode) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalText parses "auto", "hybrid", "strict" or "split".
func (m *Mode) UnmarshalText(b []byte) error { return modes.Parse(string(b), m) }

// String returns the name of the fallback.
func (f Fallback) String() string { return fallbacks.Name(f) }

// MarshalText returns the name of the fallback.
func (f Fallback) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// UnmarshalText parses "share", "wait", "deny" or "allow".
func (f *Fallback) UnmarshalText(b []byte) error { return fallbacks.Parse(string(b), f) }

// Enum maps the values of an enumerated type to their names.
type Enum[T ~uint8] struct {
	Kind  string   // what error messages call the type
	Names []string // indexed by value
}

// Name returns the name of a value.
func (e Enum[T]) Name(value T) string {
	if int(value) < len(e.Names) {
		return e.Names[value]
	}
	return fmt.Sprintf("invalid(%d)", value)
}

// Parse sets value to the one with the given name. The error wraps ErrLimit.
func (e Enum[T]) Parse(name string, value *T) error {
	i := slices.Index(e.Names, name)
	*value = T(max(0, i))
	if i < 0 {
		return limitError("%s %q does not exist; use one of %v", e.Kind, name, e.Names)
	}
	return nil
}
