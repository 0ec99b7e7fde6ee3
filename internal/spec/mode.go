package spec

import "github.com/jatah-io/jatah/model"

// UsesEscrow reports whether nodes may get allowances or grants in a mode.
func UsesEscrow(m model.Mode) bool { return m == model.Auto || m == model.Hybrid }

// HasShares reports whether an acting owner or the node itself counts the requests under a fallback.
func HasShares(f model.Fallback) bool { return f == model.FallbackLocal || f == model.FallbackShare }
