package inspector

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/parallel"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
)

// widthsTopic asks a node for the [parts.KeyForm] of its rules under a limit. The request is the limit's name.
const widthsTopic = "jatah.widths"

// lookupWorkers is how many lookups for a list wait for other nodes at a time. A list may have thousands of entries.
const lookupWorkers = 64

// UnmatchedBlocks returns an error or nil for each override. The error is a [*spec.OverrideError], for a block that can
// match no key of the rules that use a limit, and for a new override of a credential that the rules hash. It asks the
// other nodes, because an operator calls a server, and the rules may be those of its instances. A key that is in use is
// accepted in any case, since callers can use a limit beside its rules. So is that of a Plain override, which vouches
// for a key that is idle, as all keys are during a restore.
func (in *Inspector) UnmatchedBlocks(ctx context.Context, limit string, all []spec.Override) []error {
	if len(all) == 1 {
		return in.unmatched(ctx, limit, all, in.seenUnder(ctx, limit))
	}
	return in.UnmatchedRows(ctx, limit, all)
}

// UnmatchedRows is [Inspector.UnmatchedBlocks] for the rows of an import. They are many, so it asks only the owner of
// a key whether the key is in use.
func (in *Inspector) UnmatchedRows(ctx context.Context, limit string, all []spec.Override) []error {
	return in.unmatched(ctx, limit, all, func(o spec.Override) bool { return in.hasRecord(ctx, limit, o.Key) })
}

// hasRecord reports whether a key is in use. It costs a fraction of a probe.
func (in *Inspector) hasRecord(ctx context.Context, limit, key string) bool {
	l, ok := in.lookup(limit)
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	state, _, err := hybrid.Peek(ctx, l, key, 0)
	return err == nil && state.ResetAfter > 0
}

func (in *Inspector) unmatched(
	ctx context.Context, limit string, all []spec.Override, inUse func(spec.Override) bool,
) []error {
	errs := make([]error, len(all))
	rules := in.parts.KeyForms.Of(limit)
	missesAddress := func(o spec.Override) bool {
		blocksAddress := o.Block && cidr.Parse(o.Key).IsValid()
		return !o.Plain && blocksAddress && (!rules.HasWidths || whyUnmatched(rules.Widths, o.Key) != "")
	}
	if !slices.ContainsFunc(all, func(o spec.Override) bool { return missesAddress(o) || in.mayBeCredential(limit, o) }) {
		return errs // the rules of other nodes can only add keys
	}
	rules = in.collectWidths(ctx, limit)
	parallel.All(lookupWorkers, len(all), func(i int) {
		switch o := all[i]; {
		case rules.HasWidths && missesAddress(o) && !in.hasRecord(ctx, limit, o.Key):
			errs[i] = spec.BadOverrideKey("a block of %s cannot match, because the rules of %q %s",
				o.Key, limit, whyUnmatched(rules.Widths, o.Key))
		case rules.Hashed && in.mayBeCredential(limit, o) && hashedForm(o, rules, inUse) != "": // so do not repeat the key
			errs[i] = spec.BadOverrideKey("this key cannot match, because the rules of %q hash their keys; "+
				"give its SHA-256 digest in hexadecimal, or add --hash to `jatah block` or `jatah override`; "+
				"if your own calls use this key unhashed, add --plain there, or set the column or field plain to true", limit)
		}
	})
	return errs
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

// limitForm is the form of a limit's keys under the rules of all nodes that have responded.
type limitForm struct {
	limit string
	form  parts.KeyForm
}

// collectWidths returns the form of the keys under the rules of all nodes that respond. Concurrent callers share one
// round, because a node rejects many at once, and an import would then take it for a node without rules.
func (in *Inspector) collectWidths(ctx context.Context, limit string) parts.KeyForm {
	own := in.parts.KeyForms.Of(limit)
	if in.parts.Cluster == nil {
		return own
	}
	ask := func(ctx context.Context) (limitForm, error) {
		all := limitForm{limit: limit}
		for _, r := range in.parts.Topics.CallAll(ctx, widthsTopic, []byte(limit)) {
			var other parts.KeyForm
			if r.Err == nil && wire.Unmarshal(r.Body, &other) == nil {
				all.form = all.form.Join(other)
			}
		}
		return all, nil
	}
	for { // the running round may be about another limit
		if all, err := in.forms.Do(ctx, IsRunning, lookupTimeout, ask); err != nil || all.limit == limit {
			return own.Join(all.form)
		}
	}
}

func (in *Inspector) handleWidths(_ context.Context, _ string, limit []byte) ([]byte, error) {
	return wire.Marshal(new(in.parts.KeyForms.Of(string(limit)))), nil
}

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
	parallel.All(lookupWorkers, len(all), func(i int) {
		o := &all[i]
		if blocksOneIPv6Address(*o) && whyUnmatched(widths, o.Key) != "" && !in.hasRecord(ctx, limit, o.Key) {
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
