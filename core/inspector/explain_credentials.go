package inspector

import (
	"cmp"
	"context"
	"slices"

	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/keys"
	"github.com/jatah-io/jatah/internal/spec"
)

// HashedKey returns the key that a limit's rules make of key, if that is probably a credential, and otherwise key.
func (in *Inspector) HashedKey(ctx context.Context, limit, key string) string {
	o := spec.Override{Key: key}
	if !in.mayBeCredential(limit, o) {
		return key
	}
	rules := in.collectWidths(ctx, limit)
	if !rules.Hashed || in.probe(ctx, limit, key).Unresponsive { // a silent owner may have the key in use
		return key
	}
	return cmp.Or(hashedForm(o, rules, in.seenUnder(ctx, limit)), key)
}

// mayBeCredential reports whether this node must ask the others to rule out that o names a credential. A rule with a
// hashed key counts a request without the credential, and a preflight, by a word and the address.
func (in *Inspector) mayBeCredential(limit string, o spec.Override) bool {
	rules, first := in.parts.KeyForms.Of(limit), keys.Split(keys.Unclaimed(o.Key))[0]
	byAddress := cidr.Parse(o.Key).IsValid() || first == "no-key" || first == "preflight"
	hasParts := o.Key != "" || keys.IsJoined(o.Prefix)
	return !o.Plain && hasParts && !byAddress && (rules.Hashed || !rules.Plain) &&
		in.parts.Overrides.Get(published.OverrideName(limit, o)) == nil
}

// seenUnder returns [Baseline.Seen] as a function of the target. It also finds a key that has refilled, as a key under
// 100/s has between any two requests, but it asks all nodes.
func (in *Inspector) seenUnder(ctx context.Context, limit string) func(spec.Override) bool {
	return func(o spec.Override) bool { return in.Baseline(ctx, limit, o).Seen() }
}

// hashedForm returns what rules that hash make of the Key or Prefix of o, or "" if o is probably no credential.
//
// A key that callers use as written is none, because they can use a limit beside its rules. Otherwise it is one if the
// digest of a part is in use. Without that evidence, a key is one only if no rule could give it. So an API key of 64
// hexadecimal digits needs the evidence, because it looks like the digest of an idle customer.
func hashedForm(o spec.Override, rules parts.KeyForm, inUse func(spec.Override) bool) string {
	if inUse(o) {
		return ""
	}
	name, join := &o.Key, keys.Join
	if o.Key == "" {
		name, join = &o.Prefix, keys.Prefix
	}
	written, joined := keys.SplitPrefix(keys.Unclaimed(*name))
	if !joined {
		written = []string{keys.Unclaimed(*name)}
	}
	for i, part := range written {
		if *name = join(slices.Replace(slices.Clone(written), i, i+1, keys.Digest(part))...); inUse(o) {
			return *name
		}
	}
	if rules.Plain || o.Key == "" || slices.ContainsFunc(written, keys.IsDigest) {
		return ""
	}
	return keys.Join(convert.All(written, keys.Digest)...)
}
