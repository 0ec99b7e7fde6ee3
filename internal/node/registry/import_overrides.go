package registry

import (
	"cmp"
	"context"
	"reflect"

	"github.com/jatah-io/jatah/internal/node/audit"
	"github.com/jatah-io/jatah/internal/node/published"
	"github.com/jatah-io/jatah/internal/spec"
)

// Imported says what [Registry.ImportOverrides] has done with one override. The zero value means that it was added.
type Imported struct {
	Err       error // why the override is invalid
	Replaced  bool  // it has replaced or ended another
	Unchanged bool  // the key had this override already
}

// ImportOverrides is SetOverride for overrides that are independent: it leaves out the invalid ones and those that
// would change nothing, and sets the others. It returns a result for each. With dryRun, it changes nothing.
func (r *Registry) ImportOverrides(
	ctx context.Context, limit string, overrides []spec.Override, dryRun bool,
) ([]Imported, error) {
	results := make([]Imported, len(overrides))
	for i, err := range r.inspector.UnmatchedBlocks(ctx, limit, overrides) {
		results[i].Err = err
	}
	var changed []spec.Override
	names, err := r.changeOverrides(limit, audit.Actor(ctx, r.core.Name), func(d *overrideDraft) error {
		for i, o := range overrides {
			name, next, err := d.check(o)
			if results[i].Err = cmp.Or(results[i].Err, err); results[i].Err != nil {
				continue
			}
			old := d.entry(name).InForce(d.now)
			// What a stateless node has may be an earlier attempt, which no server has confirmed.
			if results[i].Unchanged = holds(old, next.Override) && (dryRun || !r.core.Stateless); results[i].Unchanged {
				continue
			}
			d.byName[name] = next.Over(old)
			keepsOld := next.Timed() && old != nil && !old.Timed()
			results[i].Replaced = old != nil && !keepsOld
			changed = append(changed, o)
		}
		if dryRun {
			clear(d.byName)
		}
		return nil
	})
	if err == nil {
		err = r.afterSet(ctx, limit, changed, names)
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
