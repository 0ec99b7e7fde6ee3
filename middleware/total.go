package middleware

import (
	"slices"

	"github.com/jatah-io/jatah/core"
)

// declareTotal tells the limiter of a key whose parts are all constant, because all clients share that key.
func declareTotal(l *core.Limiter, parts []Key) {
	varies := func(part Key) bool { return part.keyPart == nil || part.constant == nil }
	if !slices.ContainsFunc(parts, varies) {
		key, _ := keyOf(nil, parts) // a constant does not read the request
		l.DeclareTotal(key)
	}
}
