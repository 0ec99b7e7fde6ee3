package registry

import (
	"cmp"
	"context"
	"reflect"

	"github.com/jatah-io/jatah/core/audit"
	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/spec"
)

// Imported says what [Registry.ImportOverrides] has done with one override. The zero value means that it was added.
type Imported struct {
	Err       error // why the override is invalid
	Replaced  bool  // it has replaced or ended another
	Unchanged bool  // the key had this override already
}

// ImportOptions are the options of [Registry.ImportOverrides].
type ImportOptions struct {
	DryRun    bool // change nothing
	KeepTimed bool // a permanent override waits beneath a timed one, instead of ending it
}

// ImportOverrides is SetOverride for overrides that are independent: it leaves out the invalid ones and those that
// would change nothing, and sets the others. It returns a result for each.
func (r *Registry) ImportOverrides(
	ctx context.Context, limit string, overrides []spec.Override, options ImportOptions,
) ([]Imported, error) {
	unmatched := r.inspector.UnmatchedBlocks(ctx, limit, overrides)
	results := convert.All(unmatched, func(err error) Imported { return Imported{Err: err} })
	var changed []spec.Override
	names, err := r.changeOverrides(limit, audit.Actor(ctx, r.parts.Name), func(d *overrideDraft) error {
		for i, o := range overrides {
			name, next, err := d.check(o)
			if results[i].Err = cmp.Or(results[i].Err, err); results[i].Err != nil {
				continue
			}
			old := d.entry(name).InForce(d.now)
			// What an instance has may be an earlier attempt, which no server has confirmed.
			results[i].Unchanged = holds(old, next.Override) && (options.DryRun || !r.parts.IsInstance)
			if results[i].Unchanged {
				continue
			}
			d.set(name, next, options.KeepTimed)
			isAdded := old == nil || old.Displaced() == nil && d.entry(name).Displaced() != nil
			results[i].Replaced = !isAdded
			changed = append(changed, o)
		}
		if options.DryRun {
			clear(d.byName)
		}
		return nil
	})
	if err == nil {
		err = r.afterSet(ctx, limit, changed, names, 0)
	}
	return results, err
}

// holds reports whether o is one of the overrides of an entry, which may be nil.
func holds(entry *published.Override, o spec.Override) bool {
	o.Until = o.Until.UTC()
	for each := range entry.Both() {
		stored := each.Override
		if stored.Until = stored.Until.UTC(); reflect.DeepEqual(stored, o) {
			return true
		}
	}
	return false
}
