package registry

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/core/audit"
	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/keys"
	"github.com/jatah-io/jatah/internal/lib/replicated"
	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

// SetOverride sets overrides on all nodes.
func (r *Registry) SetOverride(ctx context.Context, limit string, overrides ...spec.Override) error {
	began := time.Now()
	if err := cmp.Or(r.inspector.UnmatchedBlocks(ctx, limit, overrides)...); err != nil {
		return err
	}
	waited := time.Since(began)
	names, err := r.changeOverrides(limit, audit.Actor(ctx, r.parts.Name), func(d *overrideDraft) error {
		for _, o := range overrides {
			name, next, err := d.check(o)
			if err = cmp.Or(err, d.checkEnd(name, &next, len(overrides) > 1)); err != nil {
				return err
			}
			d.set(name, next, false)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.afterSet(ctx, limit, overrides, names, waited)
}

// afterSet logs that overrides were set under some names of the register, and delivers those.
func (r *Registry) afterSet(
	ctx context.Context, limit string, overrides []spec.Override, names []string, waited time.Duration,
) error {
	if len(names) == 0 {
		return nil
	}
	for _, warning := range networkWarnings(limit, overrides) {
		r.parts.Logger.Warn(warning)
	}
	change := audit.Change{Action: audit.OverrideSet, Limit: limit, Text: fmt.Sprint(len(names), " overrides")}
	if len(overrides) == 1 {
		change = overrideChange(audit.OverrideSet, limit, overrides[0])
	}
	r.inspector.NoteChange(ctx, change)
	return r.deliver(ctx, limit, names, waited)
}

// An overrideDraft collects the new entries of one limit. It is valid while r.mu is held.
type overrideDraft struct {
	limit   string
	limiter *hybrid.Limiter
	by      string
	now     time.Time
	stored  *published.Overrides
	byName  map[string]*published.Override
	keeps   map[string]replicated.Part // by name
}

// check validates an override, and returns it as it would be stored, with the name of its entry.
func (d *overrideDraft) check(o spec.Override) (name string, _ published.Override, err error) {
	definition := d.limiter.Current()
	o.Burst = definition.NewBurst(spec.QuotaOf(&o))
	err = definition.CheckOverride(o, d.now)
	o.Key = cidr.Canonical(o.Key)
	o.Plain = false // it concerns only this call, and a node that does not know a field cannot read the entry
	return published.OverrideName(d.limit, o), published.Override{Limit: d.limit, Override: o, By: d.by, At: d.now}, err
}

// checkEnd rejects a timed override whose end would change nothing, because its caller may mean to cancel the permanent
// one. Programs block keys, and give a trial to a list of keys, whatever each has already. So a block is accepted, and
// so is an override in a list of several.
func (d *overrideDraft) checkEnd(name string, o *published.Override, inList bool) error {
	if !o.Timed() || o.Block || inList || !o.Repeats(d.stored.Get(name)) {
		return nil
	}
	return spec.BadOverrideEnd(keysText(o.Override) + " has this plan or quota permanently, and would keep it after " +
		"the end; to cancel it then, first remove the permanent override, or for a temporary raise, give a larger one")
}

// entry returns the entry of a name, with the changes so far. It may be nil.
func (d *overrideDraft) entry(name string) *published.Override {
	return cmp.Or(d.byName[name], d.stored.Get(name))
}

// set adds an override to the entry of its name, as in [published.Override.Over].
func (d *overrideDraft) set(name string, o published.Override, keepTimed bool) {
	entry, keeps := o.Over(d.entry(name), keepTimed)
	if d.byName[name] != nil && d.keeps[name] != keeps { // the draft changes both parts
		keeps = replicated.None
	}
	d.byName[name], d.keeps[name] = entry, keeps
}

// changeOverrides stores what fill adds to a draft on this node, and returns the changed names of the register.
func (r *Registry) changeOverrides(limit, by string, fill func(*overrideDraft) error) ([]string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.parts.Leaving.Load() {
		return nil, hybrid.ErrClosed
	}
	limiter, ok := r.Find(limit)
	if !ok {
		return nil, fmt.Errorf("%w: %q", hybrid.ErrUnknownLimit, limit)
	}
	byName := map[string]*published.Override{}
	draft := overrideDraft{
		limit: limit, limiter: limiter, by: by, now: time.Now(), stored: &r.parts.Overrides, byName: byName,
		keeps: map[string]replicated.Part{},
	}
	if err := fill(&draft); err != nil || len(byName) == 0 {
		return nil, err
	}
	if err := r.checkOverrideMemory(byName); err != nil {
		return nil, err
	}
	writes := make([]replicated.Write, 0, len(byName))
	for name, o := range byName {
		write, err := writeOf(name, o, draft.keeps[name])
		if err != nil {
			return nil, err
		}
		writes = append(writes, write)
	}
	return namesOf(writes), r.changeRegister(writes...)
}

// writeOf returns the write that stores an entry of overrides, or removes it if it is nil.
func writeOf(name string, entry *published.Override, keeps replicated.Part) (replicated.Write, error) {
	w := replicated.Write{Name: name, Remove: entry == nil, Keeps: keeps}
	if entry == nil {
		return w, nil
	}
	if entry.Displaced() == nil { // otherwise the entry must not expire, because the permanent override would go with it
		w.Until = entry.Until
	}
	var err error
	if w.Value, err = published.EncodeOverride(entry); err != nil {
		return w, fmt.Errorf("%w: %w", hybrid.ErrInvalid, err)
	}
	return w, nil
}

// combineEntries is the [replicated.Combiner] of overrides.
func combineEntries(name string, timed, permanent []byte) (_ replicated.Write, err error) {
	var entries [2]*published.Override
	for i, value := range [][]byte{timed, permanent} {
		if len(value) == 0 {
			continue
		}
		if entries[i], err = published.DecodeOverride(name, value); err != nil {
			return replicated.Write{}, err
		}
	}
	return writeOf(name, published.Combine(entries[0], entries[1]), replicated.None)
}

// checkOverrideMemory checks that the overrides stay within their share of Config.MaxMemory, or do not grow.
func (r *Registry) checkOverrideMemory(byName map[string]*published.Override) error {
	growth := r.parts.Overrides.Growth(byName)
	if r.maxMemory == 0 || growth <= 0 {
		return nil
	}
	needed, share := r.parts.Overrides.Memory()+growth, r.parts.Engine.Budget().ForOverrides()
	if needed > share {
		return nodeerr.Explain(nodeerr.ErrFull, "the overrides would take %d KiB, and may take a quarter of max_memory, "+
			"which is %d KiB; remove some, or raise max_memory", needed>>10, share>>10)
	}
	return nil
}

// syncOverrides puts changed overrides of the register into use. The caller holds r.mu.
func (r *Registry) syncOverrides(names []string) {
	set, removed := map[string][]spec.Override{}, map[string][]spec.Override{} // by limit
	var unreadable error
	before, now := r.parts.Overrides.Memory(), time.Now()
	for _, name := range names {
		value, ok := r.register.Get(name)
		if !ok {
			for old := range r.parts.Overrides.Remove(name).Both() {
				removed[old.Limit] = append(removed[old.Limit], old.Override)
			}
			continue
		}
		if old := r.parts.Overrides.Get(name); old.DecodedFrom(value) && !old.Ended(now) {
			continue
		}
		o, err := published.DecodeOverride(name, value)
		if err != nil {
			unreadable = err // the old override stays in use
			continue
		}
		o = cmp.Or(o.InForce(now), o) // an ended override stays in its entry, but needs no memory here
		for old := range r.parts.Overrides.Get(name).Both() {
			if isReplaced := old.Timed() == o.Timed() || o.Displaced() != nil; !isReplaced {
				removed[o.Limit] = append(removed[o.Limit], old.Override)
			}
		}
		r.parts.Overrides.Put(name, o)
		for each := range o.Both() {
			set[o.Limit] = append(set[o.Limit], each.Override)
		}
	}
	r.parts.Engine.Budget().Add(budget.Overrides, r.parts.Overrides.Memory()-before) // a block must fit a full node too
	if unreadable != nil {
		r.parts.Logger.Warn("this version cannot read an override, and passes it on unchanged", "err", unreadable)
	}
	limits := slices.AppendSeq(slices.Collect(maps.Keys(set)), maps.Keys(removed))
	slices.Sort(limits)
	for _, limit := range slices.Compact(limits) {
		if limiter, ok := r.Find(limit); ok {
			limiter.SetOverrides(set[limit], removed[limit])
			lacksPlan := func(o spec.Override) bool {
				_, ok := limiter.Current().Plans[o.Plan]
				return o.Plan != "" && !ok
			}
			if slices.ContainsFunc(set[limit], lacksPlan) {
				r.logMissingPlans(limit)
			}
		}
	}
}

// overridesOf returns the overrides that a new limit begins with.
func (r *Registry) overridesOf(limit string) (list []spec.Override) {
	for _, entry := range r.parts.Overrides.Of(limit) {
		for o := range entry.Both() {
			list = append(list, o.Override)
		}
	}
	return list
}

// overrideChange describes an override for the log and the events.
func overrideChange(action, limit string, o spec.Override) audit.Change {
	text := spec.Describe(o)
	if o.Prefix != "" {
		text = keysText(o) + ", " + text
	}
	return audit.Change{Action: action, Limit: limit, Key: cidr.Canonical(o.Key), Text: text}
}

// keysText names the keys of an override.
func keysText(o spec.Override) string {
	if parts, ok := keys.SplitPrefix(o.Prefix); ok {
		return fmt.Sprintf("the first parts %.80q", parts)
	}
	if o.Prefix != "" {
		return fmt.Sprintf("the prefix %.80q", o.Prefix)
	}
	return fmt.Sprintf("the key %.80q", keys.Split(o.Key))
}
