package jatah

import (
	"fmt"
	"strings"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/words"
)

// Resolve returns the Limiter for the name of a limit, or for a definition such as "100/min,burst=20".
//
// A definition has the grammar of the flag --limit, and no node needs to know it beforehand. All spellings of one
// definition share their keys, on all nodes. Different definitions share nothing. The Limiter may be kept.
// Resolve is also cheap enough for each request. See docs/how-to/limit-in-the-request.md.
//
// The error is ErrUnknownLimit for a name, and ErrLimit for a wrong definition. It is ErrOverflow if this node has
// seen 10 000 other definitions in the last minute, or as many as an 8th of Config.MaxMemory holds.
func (n *Node) Resolve(limit string) (*Limiter, error) {
	if l, ok := lazymap.Load(&n.limiters, limit); ok {
		return l, nil
	}
	if inline, ok := n.parts.Engine.FindInline(limit); ok {
		return limiterOf(inline), nil
	}
	text := strings.Clone(limit) // the caller's text may lie in a buffer
	l, err := parseInline(text)
	if err != nil {
		return nil, err
	}
	inline, err := n.parts.Engine.DefineInline(text, l, n.wrapInline)
	if err != nil {
		return nil, err
	}
	return limiterOf(inline), nil
}

// Preview is like [Node.Resolve], but the node keeps nothing of a new definition. So a caller who may only look cannot
// use up the room for definitions. Use the Limiter for Limit, Peek and Reset, and not to take.
func (n *Node) Preview(limit string) (*Limiter, error) {
	if l, ok := lazymap.Load(&n.limiters, limit); ok {
		return l, nil
	}
	l, err := parseInline(strings.Clone(limit)) // the caller's text may lie in a buffer
	if err != nil {
		return nil, err
	}
	inline, err := n.parts.Engine.PreviewInline(l, n.wrapInline)
	if err != nil {
		return nil, err
	}
	return limiterOf(inline), nil
}

// ParseLimit reads a definition such as "100/min,burst=20", as [Node.Resolve] does. The error wraps ErrLimit.
//
// The Name of the result is the canonical spelling. Replace it before you pass the result to [Node.Limit].
func ParseLimit(text string) (Limit, error) { return spec.Parse(text) }

// parseInline reads a text that names no limit of the node.
func parseInline(text string) (Limit, error) {
	if !words.MeantAsDefinition(text) {
		return Limit{}, fmt.Errorf("%w: %.80q", ErrUnknownLimit, text)
	}
	return ParseLimit(text)
}

// wrapInline makes the Limiter of an inline limit. The engine keeps it, because only the engine knows how long such a
// limit lives. The engine cannot name its type.
func (n *Node) wrapInline(inline *hybrid.Limit) any { return n.newLimiter(inline) }

// limiterOf returns the result of wrapInline or of wrapPlan.
func limiterOf(inline *hybrid.Limit) *Limiter { return inline.Wrapper().(*Limiter) }
