package inspector

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/keys"
	"github.com/jatah-io/jatah/internal/lib/parallel"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
)

// widthsTopic asks a node for the [parts.KeyForm] of its rules under a limit. The request is the limit's name.
const widthsTopic = "jatah.widths"

// UnmatchedBlocks yields the index and a [*spec.OverrideError] for each block that can match no key of the rules that
// use a limit, and for each new override of a credential that the rules hash. It asks the other nodes, because an
// operator calls a server, and the rules may be those of its instances. A key that is in use is accepted in any case,
// since callers can use a limit beside its rules. So is that of a Plain override, which vouches for a key that is idle,
// as all keys are during a restore.
func (in *Inspector) UnmatchedBlocks(ctx context.Context, limit string, all []spec.Override) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		rules := in.parts.KeyForms.Of(limit)
		missesAddress := func(o spec.Override) bool {
			blocksAddress := o.Block && cidr.Parse(o.Key).IsValid()
			return !o.Plain && blocksAddress && (!rules.HasWidths || whyUnmatched(rules.Widths, o.Key) != "")
		}
		missesDigest := func(o spec.Override) bool {
			return !o.Plain && !rules.Plain && in.isNewUnhashedKey(limit, o)
		}
		if !slices.ContainsFunc(all, missesAddress) && !slices.ContainsFunc(all, missesDigest) {
			return // the rules of other nodes can only add keys
		}
		rules = in.collectWidths(ctx, limit)
		for i, o := range all {
			var reason string
			switch {
			case rules.HasWidths && missesAddress(o):
				reason = fmt.Sprintf("a block of %s cannot match, because the rules of %q %s",
					o.Key, limit, whyUnmatched(rules.Widths, o.Key))
			case rules.Hashed && missesDigest(o): // the key is probably a credential, so the error must not repeat it
				reason = fmt.Sprintf("this key cannot match, because the rules of %q hash their keys; "+
					"give its SHA-256 digest in hexadecimal, or add --hash to `jatah block` or `jatah override`; "+
					"if your own calls use this key unhashed, add --plain there, or set the column or field plain to true", limit)
			}
			if reason != "" && !in.probe(ctx, limit, o.Key).InUse && !yield(i, spec.BadOverrideKey(reason)) {
				return
			}
		}
	}
}

// isNewUnhashedKey reports whether o names a key that has no such entry yet, and that no rule with a hashed key gives
// to a request. Such a rule counts a request without the credential, and a preflight, by a word and the address.
func (in *Inspector) isNewUnhashedKey(limit string, o spec.Override) bool {
	parts := keys.Split(keys.Unclaimed(o.Key))
	byAddress := cidr.Parse(o.Key).IsValid() || parts[0] == "no-key" || parts[0] == "preflight"
	return o.Key != "" && !byAddress && !slices.ContainsFunc(parts, keys.IsDigest) &&
		in.parts.Overrides.Get(published.OverrideName(limit, o)) == nil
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

// collectWidths returns the form of the keys under the rules of all nodes that respond.
func (in *Inspector) collectWidths(ctx context.Context, limit string) parts.KeyForm {
	all := in.parts.KeyForms.Of(limit)
	if in.parts.Cluster == nil {
		return all
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, r := range in.parts.Topics.CallAll(ctx, widthsTopic, []byte(limit)) {
		var other parts.KeyForm
		if r.Err == nil && wire.Unmarshal(r.Body, &other) == nil {
			all = all.Join(other)
		}
	}
	return all
}

func (in *Inspector) handleWidths(_ context.Context, _ string, limit []byte) ([]byte, error) {
	return wire.Marshal(new(in.parts.KeyForms.Of(string(limit)))), nil
}

// widenWorkers is how many lookups of WidenBlocks wait for other nodes at a time. A list may have thousands of blocks.
const widenWorkers = 64

// WidenBlocks returns the overrides with each block of one IPv6 address changed to the key by which the limit's rules
// count that client, which is its /64 by default. An address that a caller uses as a key stays. So do all addresses if
// the rules count only subnets, because the block would then hit other clients too.
func (in *Inspector) WidenBlocks(ctx context.Context, limit string, all []spec.Override) []spec.Override {
	if !slices.ContainsFunc(all, blocksOneIPv6Address) {
		return all
	}
	widths := in.collectWidths(ctx, limit).Widths
	if countsClients := widths.IPv4 == 32; !countsClients {
		return all
	}
	all = slices.Clone(all)
	parallel.All(widenWorkers, len(all), func(i int) {
		o := &all[i]
		if blocksOneIPv6Address(*o) && whyUnmatched(widths, o.Key) != "" && !in.probe(ctx, limit, o.Key).InUse {
			client := widths.Counted(cidr.Parse(o.Key).Addr())
			if o.Key = client.String(); client.IsSingleIP() {
				o.Key = client.Addr().String()
			}
		}
	})
	return all
}

func blocksOneIPv6Address(o spec.Override) bool {
	return o.Block && strings.Contains(o.Key, ":") && cidr.Parse(o.Key).IsSingleIP()
}
