package inspector

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/model"
)

// longDebt is how long a debt must last to deserve a warning. A shorter one would be over before anyone acted on it.
const longDebt = time.Hour

// Effect says what an override, its removal or a reset really did.
type Effect struct {
	Before, After string   // the quota of the key; "" for a reset, a removal, a block or a prefix
	Warnings      []string // sentences without control characters
	Suggestions   []inspect.Suggestion
}

// Baseline is the state of a key or a prefix before a change. Get it from [Inspector.Baseline], make the change, and
// then call the method for that change.
type Baseline struct {
	inspector *Inspector
	limit     *hybrid.Limiter // nil: the limit has no name or the key is invalid, so there is nothing to say
	key       *probe          // nil for a prefix
	recent    keyActivity
	ofPrefix  spec.Override // what applied to the keys of a prefix, such as the block of a shorter one
}

// Baseline looks up the Key or Prefix of target under a limit, in the whole cluster. It takes at most 1.5 s.
func (in *Inspector) Baseline(ctx context.Context, limit string, target spec.Override) *Baseline {
	b := &Baseline{inspector: in}
	l, ok := in.parts.Engine.Limits.Lookup(limit)
	name := target.Key + target.Prefix
	if !ok || hybrid.CheckKey(name) != nil {
		return b
	}
	b.limit = l
	if target.Prefix == "" {
		b.key = in.probe(ctx, limit, name)
		b.recent.Seen = b.key.InUse
	} else {
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		b.ofPrefix, _ = l.OverrideFor(name)
		b.recent.Seen = len(in.scanAll(ctx, scanRequest{Limit: limit, Prefix: name, Count: 1}).Keys) > 0
	}
	if !b.recent.Seen {
		b.recent = in.collectActivity(ctx, activityRequest{
			Limit: limit, Keys: []string{name}, Prefix: b.key == nil, Block: target.Block && b.key != nil,
		})
	}
	if !target.Block && b.Seen() && b.quotaIsGuessed() {
		b.recallQuota(ctx)
	}
	return b
}

// quotaIsGuessed reports whether neither a record nor an override shows the key's quota. Its next request may then
// bring any quota. Its last denial only tells which is likely, because a plan can change.
func (b *Baseline) quotaIsGuessed() bool {
	return b.key != nil && b.key.applied != nil && !b.key.recordShowsQuota && b.key.quotaOverride == nil
}

// recallQuota gives the key the quota of its last denial, as [Inspector.Explain] does.
func (b *Baseline) recallQuota(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	k := b.key
	history := b.inspector.collectDenials(ctx, inspect.ExplainQuery{Key: k.Key, Limit: k.Limit})
	for _, total := range history.totals() {
		if total.Key == k.Key {
			k.setDenials(total)
		}
	}
	k.applied = k.choosePlan(b.limit, k.lastDenials().Quota).For(k.Key).Current()
	k.Quota = spec.DescribeQuota(k.applied)
}

// Seen reports whether the key is in use, among the top keys, or in the denial history.
func (b *Baseline) Seen() bool { return b.recent.Seen }

// WindowEnd returns the end of the limit's current calendar window.
func (b *Baseline) WindowEnd() (time.Time, error) {
	if b.limit == nil || b.limit.Current().Calendar == "" {
		return time.Time{}, errors.New("the key has no calendar window under this limit")
	}
	limit := b.limit.Current()
	return bucket.Spec{Calendar: string(limit.Calendar), Timezone: limit.Timezone}.CalendarEnd(time.Now())
}

func (in *Inspector) probe(ctx context.Context, limit, key string) *probe {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	k := new(probe)
	k.Limit, k.Key = limit, key
	k.run(ctx, in)
	return k
}

// AfterReset describes the effect of resetting the key.
func (b *Baseline) AfterReset() (e Effect) {
	if b.key == nil {
		return e
	}
	var t text
	e.Suggestions = b.warnUnseen(&t)
	knownFull := !b.key.InUse && !b.key.Unresponsive && b.limit.Current().Mode != model.Split // a peek sees one share
	if b.Seen() && knownFull {
		t.addf("The key was full already, so the reset changed nothing.")
	}
	b.key.warnStillDenied(&t)
	e.Warnings = t
	return e
}

// SideEffects says what o may do beside raising or blocking its key: cut an entry short, lower a rate, or unblock the
// key. "" means nothing. The text stays the same while the facts do, so a caller can tell whether it has shown it.
func (b *Baseline) SideEffects(o spec.Override) string {
	if b.key == nil {
		return ""
	}
	var t text
	if old := b.inspector.Override(b.key.Limit, o); old != nil && !o.Until.IsZero() && old.Until.After(o.Until) {
		t.addf("This replaces a longer %s, which %s has set until %s.", spec.Kind(o.Block),
			cmp.Or(old.By, "an application"), clockText(old.Until, time.Now()))
	}
	if b.key.applied != nil && !o.Block {
		b.warnLowerQuota(&t, &o)
		if b.key.Blocked && b.key.Block.Prefix != "" {
			t.addf("This exempts the key from the block%s.", scopeText(b.key.block))
		}
	}
	return strings.Join(t, " ")
}

// warnLowerQuota warns unless o is known to give the key at least what it would have, for as long as o lasts.
func (b *Baseline) warnLowerQuota(t *text, o *spec.Override) {
	limit, quota := b.limit.Current(), spec.QuotaOf(o)
	quota.Burst = limit.NewBurst(quota)
	if o.Plan != "" {
		quota = limit.Plans[o.Plan]
	}
	old := b.key.quotaOverride
	outlasts := old != nil && !old.Until.IsZero() && (o.Until.IsZero() || o.Until.After(old.Until))
	switch after, err := limit.Under(quota); {
	case err != nil: // SetOverride rejects it
	case allowsLess(&after, b.key.applied):
		t.addf("This lowers the key's quota, from %s to %s.", b.key.Quota, spec.DescribeQuota(&after))
	case outlasts && allowsLess(&after, quotaAfter(limit, old)):
		t.addf("This is less than the %s that the key gets when its present override ends.",
			spec.DescribeQuota(quotaAfter(limit, old)))
	case b.quotaIsGuessed(), outlasts && old.Displaced == nil: // an override hides what the requests send
		b.warnUnknownQuota(t, &after)
	}
}

// AfterOverride describes the effect of o, which was set for the key or prefix.
func (b *Baseline) AfterOverride(ctx context.Context, o spec.Override) (e Effect) {
	if b.limit == nil {
		return e
	}
	var t text
	l := b.limit.Current()
	coversTotal := o.Key == l.Name || o.Prefix != "" && strings.HasPrefix(l.Name, o.Prefix)
	if l.DryRun {
		t.addf("%s is in dry run, so it denies nobody. Turn off dry_run to enforce this.", l.Name)
	} else if o.Block && coversTotal && b.inspector.probe(ctx, l.Name, l.Name).Shared {
		t.addf("This blocks all keys of the limits under %s, because they share this total.", l.Name)
	}
	b.inspector.warnUnreachable(&t)
	if _, isNetwork := cidr.Network(o.Key); isNetwork && b.recent.LimitUsed {
		b.warnNoAddresses(ctx, &t)
	} else {
		e.Suggestions = b.warnUnseen(&t)
	}
	switch {
	case b.key == nil:
		b.warnNarrowerOverrides(&t, &o)
		if now, _ := b.limit.OverrideFor(o.Prefix); b.ofPrefix.Block && !now.Block {
			t.addf("This exempts these keys from the block%s.", scopeText(&Override{Override: b.ofPrefix}))
		}
	case !o.Block:
		after := b.inspector.probe(ctx, b.key.Limit, o.Key)
		if b.key.applied != nil && after.applied != nil { // otherwise the limit was removed meanwhile
			e.Before, e.After = b.key.Quota, after.Quota
			b.warnQuotaChange(&t, &o, after)
			after.warnStillDenied(&t)
		}
	}
	e.Warnings = t
	return e
}

// AfterRemoval describes the key or prefix of an override that was removed from a limit. It takes at most a second.
func (in *Inspector) AfterRemoval(ctx context.Context, limit string, removed spec.Override) Effect {
	var t text
	in.warnUnreachable(&t)
	if removed.Key != "" {
		k := in.probe(ctx, limit, removed.Key)
		k.warnDebt(&t)
		k.warnStillDenied(&t)
	}
	return Effect{Warnings: t}
}

// warnDebt warns of the usage that a key has carried over from a higher quota. Only its next request shows its plan.
func (k *probe) warnDebt(t *text) {
	resetHelps := k.debt() > 0 && !k.DryRun && k.ownWait != bucket.Never
	if !resetHelps {
		return
	}
	unless := ""
	if k.Source == inspect.FromLimit && len(k.limit.Plans) > 0 {
		unless = ", unless its requests name a higher plan"
	}
	t.addf("The key keeps its usage. Under %s, it is in debt by %d and denied for %s%s. A reset clears the usage.",
		k.Quota, k.debt(), durationText(k.ownWait), unless)
}

// warnUnreachable names the members that may still decide requests without a new override.
func (in *Inspector) warnUnreachable(t *text) {
	info := in.Info()
	if in.parts.IsInstance && info.Lease == 0 {
		t.addf("This node is on its own. The change may be lost if it stops before it has rejoined.")
	}
	var names []string
	for _, r := range in.parts.Topics.Stateful() {
		if r.Err != nil {
			names = append(names, r.Node)
		}
	}
	for _, m := range info.Members {
		if m.State == inspect.Alive && m.Unresponsive && !slices.Contains(names, m.Name) {
			names = append(names, m.Name)
		}
	}
	if len(names) > 0 {
		t.addf("No response from %s. A node applies the change only once it is reachable again.", display.List(names))
	}
}

// warnUnseen warns if no member knows the target, and then returns the keys that may have been meant.
func (b *Baseline) warnUnseen(t *text) []inspect.Suggestion {
	if b.Seen() {
		return nil
	}
	name := b.limit.Current().Name
	switch {
	case !b.recent.LimitUsed && len(b.recent.missing) == 0:
		t.addf("No node has seen a request under %s since its start. Check that a rule or a caller uses this limit.",
			name)
	case b.key == nil:
		b.recent.warnUnseen(t, "a key with this prefix under "+name)
	default:
		b.recent.warnUnseen(t, "this key under "+name)
	}
	if b.key != nil && b.key.Key != name && b.recent.IsParent {
		t.addf("As a parent, %s counts all requests of its children under the one key %q.", name, name)
	}
	return b.recent.Similar
}

// warnNoAddresses warns if the limit has no key that any network could cover. A network that has sent nothing yet is
// no reason to warn, because operators block such networks in advance.
func (b *Baseline) warnNoAddresses(ctx context.Context, t *text) {
	if b.Seen() || b.recent.Addresses {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	name := b.limit.Current().Name
	if len(b.inspector.scanAll(ctx, scanRequest{Limit: name, Address: true, Count: 1}).Keys) == 0 {
		t.addf("No key that is an address was found under %s, so the network may cover nothing. Only a block covers "+
			`keys of several parts, and nothing covers those that begin with "claimed:".`, name)
	}
}

// warnNarrowerOverrides warns of the overrides that win over o, which has a prefix.
func (b *Baseline) warnNarrowerOverrides(t *text, o *spec.Override) {
	var winners []string
	for other := range b.inspector.liveOverrides(b.limit.Current().Name) {
		_, isNetwork := cidr.Network(other.Key)
		if isNetwork && o.Block { // the override of a network exempts no key from a block
			continue
		}
		narrower := other.Prefix != o.Prefix && strings.HasPrefix(other.Key+other.Prefix, o.Prefix)
		if narrower && !other.Block && b.limit.CheckEffect(other.Override) == nil {
			winners = append(winners, targetText(&other.Override))
		}
	}
	if len(winners) > 0 {
		t.addf("An override for a key or a longer prefix wins, so this does not apply to %s.",
			display.List(slices.Compact(winners)))
	}
}

// warnStillDenied names what denies a key whatever its own balance is.
func (k *probe) warnStillDenied(t *text) {
	if k.Blocked && !k.DryRun {
		t.addf("The key is still blocked. %s", overrideText(k.block, time.Now()))
	}
	if k.parentWait > 0 {
		t.addf("The parent limit %s, which all keys share, still denies the key.", k.parent)
	}
}

// warnQuotaChange warns of an override of one key that does not help the key, or not for long.
func (b *Baseline) warnQuotaChange(t *text, o *spec.Override, after *probe) {
	before, limit := b.key, b.limit.Current()
	if before.Blocked && before.Block.Prefix != "" && !after.Blocked {
		t.addf("This exempts the key from the block%s.", scopeText(before.block))
	}
	movesEnd := before.Source == inspect.FromOverride && !before.quotaOverride.Until.Equal(o.Until)
	switch {
	case allowsLess(after.applied, before.applied):
		t.addf("This lowers the key's quota, from %s to %s.", before.Quota, after.Quota)
	case b.quotaIsGuessed():
		b.warnUnknownQuota(t, after.applied)
	case before.Quota == after.Quota && before.Blocked == after.Blocked && !movesEnd:
		t.addf("The key had this quota already.")
	}
	if end, err := b.WindowEnd(); err == nil && end.Equal(o.Until) {
		return // the usage ends with the override, and leaves no debt
	}
	later := before.applied
	if old := before.quotaOverride; before.Source == inspect.FromOverride && old.Key == o.Key && !old.Until.IsZero() {
		later = quotaAfter(limit, old) // o has replaced it
	}
	if debt, lasts := debtAfter(after.applied, later); !o.Until.IsZero() && lasts > longDebt {
		t.addf("The key keeps its usage when the override ends. Under %s, it can then be in debt by %d, and be "+
			"denied for up to %s. To avoid that, reset the key then.", spec.DescribeQuota(later), debt, durationText(lasts))
	}
}

// warnUnknownQuota warns that a new quota may be a cut, and names the plans that allow more.
func (b *Baseline) warnUnknownQuota(t *text, after *spec.Spec) {
	limit, plans := b.limit.Current(), ""
	higher := slices.DeleteFunc(slices.Sorted(maps.Keys(limit.Plans)), func(name string) bool {
		plan, err := limit.Under(limit.Plans[name])
		return err != nil || !allowsLess(after, &plan)
	})
	if len(higher) > 0 {
		plans = ", or name one of: " + strings.Join(higher, ", ")
	}
	t.addf("The key's own quota is not known now. This lowers it if its requests send a higher quota%s.", plans)
}

// quotaAfter returns a limit under the quota that a key has when its timed override has ended.
func quotaAfter(limit *spec.Spec, timed *Override) *spec.Spec {
	if timed.Displaced == nil {
		return limit
	}
	quota, isPlan := limit.Plans[timed.Displaced.Plan]
	if !isPlan {
		quota = spec.QuotaOf(&timed.Displaced.Override)
	}
	if under, err := limit.Under(quota); err == nil {
		return &under
	}
	return limit
}

// ratePairs calls each with the rates of two quotas of one limit that correspond to each other.
func ratePairs(a, b *spec.Spec, each func(ofA, ofB bucket.Rate)) {
	as, bs := spec.RatesOf(spec.DefaultQuota(*a)), spec.RatesOf(spec.DefaultQuota(*b))
	only := len(as) == 1 && len(bs) == 1
	for _, ofA := range as {
		for _, ofB := range bs {
			if only || ofA.Per == ofB.Per {
				each(ofA, ofB)
			}
		}
	}
}

// allowsLess reports whether a has a lower burst, a lower guarantee or any lower rate than b.
func allowsLess(a, b *spec.Spec) bool {
	slower := func(x, y bucket.Rate) bool { return float64(x.Count)*float64(y.Per) < float64(y.Count)*float64(x.Per) }
	less := a.Capacity() < b.Capacity() || slower(a.Guaranteed, b.Guaranteed)
	ratePairs(a, b, func(ofA, ofB bucket.Rate) { less = less || slower(ofA, ofB) })
	return less
}

// debtAfter returns the longest debt of a key that has used all of one quota and then gets another. A window keeps the
// debt until it ends, and a bucket has none: see bucket.Meter.Convert.
func debtAfter(first, then *spec.Spec) (debt int64, lasts time.Duration) {
	isWindow := !then.HasBurst() && then.Algorithm != spec.LeakyBucket
	ratePairs(first, then, func(high, low bucket.Rate) {
		if isWindow && high.Count > low.Count && low.Count > 0 && low.Per > lasts {
			debt, lasts = high.Count-low.Count, low.Per
		}
	})
	return debt, lasts
}
