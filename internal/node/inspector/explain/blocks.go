package explain

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
)

// widthsTopic asks a node how its rules count addresses under a limit. The request is the limit's name.
const widthsTopic = "jatah.widths"

// ruleWidths is the response of widthsTopic.
type ruleWidths struct {
	HasRules bool
	Widths   cidr.Widths
}

// UnmatchedBlocks yields the index and a [*spec.OverrideError] for each block of an address or a network that can match
// no key of the rules that use a limit. It asks the other nodes, because an operator calls a server, and the rules may
// be those of its instances. A key that is in use may be blocked in any case, since callers can use a limit beside its
// rules.
func (x *Explainer) UnmatchedBlocks(ctx context.Context, limit string, all []spec.Override) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		rules := x.ownWidths(limit)
		mayMiss := func(o spec.Override) bool {
			return o.Block && cidr.Parse(o.Key).IsValid() && (!rules.HasRules || whyUnmatched(rules.Widths, o.Key) != "")
		}
		if !slices.ContainsFunc(all, mayMiss) {
			return
		}
		if rules = x.collectWidths(ctx, limit); !rules.HasRules {
			return
		}
		for i, o := range all {
			if !mayMiss(o) || x.probe(ctx, limit, o.Key).InUse {
				continue
			}
			reason := fmt.Sprintf("a block of %s cannot match, because the rules of %q %s",
				o.Key, limit, whyUnmatched(rules.Widths, o.Key))
			if !yield(i, spec.BadOverrideKey(reason)) {
				return
			}
		}
	}
}

// whyUnmatched ends a sentence about rules whose keys a block of an address or a network misses, or returns "".
func whyUnmatched(w cidr.Widths, key string) string {
	target := cidr.Parse(key)
	counted := w.Counted(target.Addr())
	_, isNetwork := cidr.Network(key)
	switch {
	case w == cidr.Widths{}:
		return "have no address in their keys; block it under a limit that counts by address"
	case counted.Bits() < target.Bits():
		return fmt.Sprintf("count it as %s; block that network", counted)
	case !isNetwork && key != target.Addr().String(): // an address is compared as text
		return fmt.Sprintf("write it as %s; block that key", target.Addr())
	}
	return ""
}

func (x *Explainer) ownWidths(limit string) (own ruleWidths) {
	own.Widths, own.HasRules = x.core.AddressWidths.Of(limit)
	return own
}

// collectWidths returns the finest widths of the nodes that respond.
func (x *Explainer) collectWidths(ctx context.Context, limit string) ruleWidths {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	all := x.ownWidths(limit)
	for _, r := range x.core.Topics.CallAll(ctx, widthsTopic, []byte(limit)) {
		var other ruleWidths
		if r.Err == nil && wire.Unmarshal(r.Body, &other) == nil && other.HasRules {
			all = ruleWidths{HasRules: true, Widths: all.Widths.Finest(other.Widths)}
		}
	}
	return all
}

func (x *Explainer) handleWidths(_ context.Context, _ string, limit []byte) ([]byte, error) {
	return wire.Marshal(new(x.ownWidths(string(limit)))), nil
}
