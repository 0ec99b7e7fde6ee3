package spec

import "github.com/jatah-io/jatah/model"

// Mode determines which node decides a request.
type Mode = model.Mode

// The values of Spec.Mode.
const (
	Auto   = model.Auto
	Strict = model.Strict
	Split  = model.Split
	Hybrid = model.Hybrid
)

// UsesEscrow reports whether nodes may get allowances or grants in a mode.
func UsesEscrow(m Mode) bool { return m == Auto || m == Hybrid }

// Fallback determines how a node decides while a key's owner is unresponsive.
type Fallback = model.Fallback

// The values of Spec.Fallback.
const (
	FallbackLocal = model.FallbackLocal
	FallbackShare = model.FallbackShare
	FallbackWait  = model.FallbackWait
	FallbackDeny  = model.FallbackDeny
	FallbackAllow = model.FallbackAllow
)

// HasShares reports whether an acting owner or the node itself counts the requests under a fallback.
func HasShares(f Fallback) bool { return f == FallbackLocal || f == FallbackShare }
