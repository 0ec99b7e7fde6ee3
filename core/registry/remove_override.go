package registry

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jatah-io/jatah/core/audit"
	"github.com/jatah-io/jatah/core/inspector"
	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

// removal is the removal of a timed override that has left the permanent one.
type removal struct {
	removed *published.Override
	left    time.Time // when the permanent override was set
}

// RemoveOverride removes the override in force, or with o.Block the block, for exactly o.Key or o.Prefix on all nodes,
// and returns it. Unless setAt is zero, it removes only the override that was set at that time, which may be a
// displaced one. The error is ErrChanged if the key has only others.
func (r *Registry) RemoveOverride(
	ctx context.Context, limit string, o spec.Override, setAt time.Time,
) (inspector.Override, error) {
	name := published.OverrideName(limit, o)
	var done removal
	err := r.removeEntry(ctx, limit, name, func() (err error) {
		entry := r.parts.Overrides.Get(name).InForce(time.Now())
		earlier, isRetry := r.unconfirmed[name]
		delete(r.unconfirmed, name)
		switch {
		case entry == nil:
			return fmt.Errorf("%w: the limit %q has no %s for %s",
				nodeerr.ErrUnknownOverride, limit, spec.Kind(o.Block), keysText(o))
		case isRetry && !entry.Timed() && entry.At.Equal(earlier.left):
			done = earlier // the caller was told to try again, and does not mean the permanent override
		default:
			done, err = r.removeFrom(ctx, name, entry, setAt)
		}
		return err
	})
	if errors.Is(err, nodeerr.ErrUnconfirmed) && !done.left.IsZero() {
		r.Exclusively(func() { r.unconfirmed[name] = done })
	}
	if err != nil {
		return inspector.Override{}, err
	}
	return r.inspector.DescribeOverride(done.removed), nil
}

// removeFrom removes one override of an entry on this node. The caller holds r.mu.
func (r *Registry) removeFrom(
	ctx context.Context, name string, entry *published.Override, setAt time.Time,
) (done removal, _ error) {
	for o := range entry.Both() { // the one in force is last
		if setAt.IsZero() || o.At.Equal(setAt) {
			done.removed = o
		}
	}
	if done.removed == nil {
		return done, nodeerr.Explain(nodeerr.ErrChanged, "the %s has been replaced since; %s has set this one: %s",
			spec.Kind(entry.Block), entry.By, spec.Describe(entry.Override))
	}
	rest, keeps := entry.Without(done.removed)
	write, err := writeOf(name, rest, keeps)
	if err == nil {
		err = r.changeRegister(write)
	}
	if err != nil {
		return done, err
	}
	if rest != nil && !rest.Timed() {
		done.left = rest.At
	}
	r.inspector.NoteChange(ctx, overrideChange(audit.OverrideRemoved, entry.Limit, done.removed.Override))
	return done, nil
}
