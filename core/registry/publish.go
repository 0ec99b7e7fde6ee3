package registry

import (
	"cmp"
	"context"
	"fmt"

	"github.com/jatah-io/jatah/core/audit"
	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/core/internal/sources"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/replicated"
	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

// Publish defines or changes a limit on all nodes. It also returns the limiter with ErrUnconfirmed.
func (r *Registry) Publish(ctx context.Context, l spec.Spec) (*hybrid.Limiter, error) {
	err := r.change(func() error {
		encoded, err := r.checkPublish(&l)
		if err != nil || r.isPublished(l) {
			return err
		}
		return r.changeLimit(ctx, l.Name, encoded)
	})
	if err != nil {
		return nil, err
	}
	limiter, _ := r.Lookup(l.Name)
	return limiter, r.deliver(ctx, l.Name, []string{l.Name}, 0)
}

// isPublished reports whether l is the latest published definition of its name. The caller holds r.mu.
func (r *Registry) isPublished(l spec.Spec) bool {
	return r.sources.Has(sources.Published, l) && r.unreadable[l.Name] == nil
}

// checkPublish checks that this node may publish a limit, changes the limit to its stored form, and encodes it. The
// caller holds r.mu.
func (r *Registry) checkPublish(l *spec.Spec) (encoded []byte, err error) {
	accepted, err := l.Accept()
	if err != nil {
		return nil, err
	}
	*l = accepted
	encoded, err = published.Encode(*l)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w %q: %w", spec.ErrInvalidLimit, l.Name, err)
	case r.configured(l.Name):
		return nil, fmt.Errorf("%w: %q; change it there, or remove it there first", nodeerr.ErrDefined, l.Name)
	}
	if own := r.programDefinition(l.Name); own != nil && own.CountsPermits() != l.CountsPermits() {
		return nil, spec.Errorf(l.Name, "the program defines it as %s, and its calls would fail after a change to or "+
			"from concurrency; choose another name", own.Algorithm)
	}
	if r.inUse[l.Parent].Source == sources.Adopted && !r.codeHasParent(l) {
		return nil, spec.Errorf(l.Name, "only the servers and the code of some instances have the parent %q, so other "+
			"nodes could not use the limit; publish the parent first", l.Parent)
	}
	findInUse := func(name string) *spec.Spec { return r.inUse[name].Limit }
	if err := checkChains(l, r.children(), findInUse); err != nil {
		return nil, err
	}
	return encoded, cmp.Or(r.checkPlansKept(sources.Published, l.Name, l), r.checkMemory(l))
}

// codeHasParent reports whether the instances that use a limit give it the same parent, and so have that parent too.
func (r *Registry) codeHasParent(l *spec.Spec) bool {
	adopted := r.sources.Get(sources.Adopted, l.Name)
	return adopted != nil && adopted.Parent == l.Parent
}

// checkMemory checks that the published limits stay within their share of Config.MaxMemory. A change that does not
// grow them always passes, so that limits can still be edited after MaxMemory was lowered.
func (r *Registry) checkMemory(l *spec.Spec) error {
	growth := memoryOf(l)
	if old := r.sources.Get(sources.Published, l.Name); old != nil {
		growth -= memoryOf(old)
	}
	if r.maxMemory == 0 || growth <= 0 {
		return nil
	}
	free := r.parts.Engine.Budget().ForPublished()
	for _, entry := range r.sources.All(sources.Published) {
		free -= memoryOf(entry)
	}
	if growth > free {
		return nodeerr.Explain(nodeerr.ErrFull,
			"published limits may take a quarter of max_memory; remove some, or raise max_memory")
	}
	return nil
}

// memoryOf estimates the bytes that a limit takes on each node, with its metrics.
func memoryOf(l *spec.Spec) int64 {
	const perLimit, perPlan, perRoute = 17 << 10, 2 << 10, 256
	return int64(perLimit + perPlan*(len(l.Plans)+len(l.Overrides)) + perRoute*len(l.Costs))
}

// children returns the limits in use that have a parent.
func (r *Registry) children() (all []*spec.Spec) {
	for _, c := range r.sources.Resolve() {
		if c.Limit != nil {
			all = append(all, c.Limit)
		}
	}
	return all
}

// checkChains checks that a new definition fits its parents, and that it breaks the chain of none of the others.
// find returns the definitions before the change.
func checkChains(next *spec.Spec, others []*spec.Spec, find func(name string) *spec.Spec) error {
	findNext := func(name string) *spec.Spec {
		if name == next.Name {
			return next
		}
		return find(name)
	}
	if _, err := spec.CheckParents(next, findNext); err != nil {
		return err
	}
	for _, child := range others {
		if _, broken := spec.CheckParents(child, find); broken != nil || child.Name == next.Name {
			continue
		}
		if _, err := spec.CheckParents(child, findNext); err != nil {
			problem := errtext.Errorf("%q: the limit %q could then not be used: %w", next.Name, child.Name, err)
			return errtext.With(fmt.Errorf("%w %w", spec.ErrInvalidLimit, problem), errtext.Message(problem))
		}
	}
	return nil
}

// Unpublish removes a published limit on all nodes.
func (r *Registry) Unpublish(ctx context.Context, name string) error {
	return r.removeEntry(ctx, name, name, func() error {
		if err := r.checkUnpublish(name); err != nil {
			return err
		}
		return r.changeLimit(ctx, name, nil)
	})
}

// checkUnpublish checks that this node may remove a published limit. The caller holds r.mu.
func (r *Registry) checkUnpublish(name string) error {
	if r.configured(name) {
		return fmt.Errorf("%w: %q; remove it there", nodeerr.ErrDefined, name)
	}
	_, successor := r.sources.First(sources.Instance, name)
	for _, child := range r.children() {
		keepsParent := successor <= sources.Default || successor == sources.Adopted && r.codeHasParent(child)
		if child.Parent == name && !keepsParent && !r.configured(child.Name) {
			return nodeerr.Explain(hybrid.ErrParent, "%q is the parent of %q; remove or change the child first",
				name, child.Name)
		}
	}
	if r.sources.Get(sources.Published, name) == nil && r.unreadable[name] == nil {
		return fmt.Errorf("%w: %q is not published", hybrid.ErrUnknownLimit, name)
	}
	return r.checkPlansKept(sources.Published, name, nil)
}

// changeLimit saves an encoded definition, and then puts it into use. Nil removes the limit. The caller holds
// r.mu.
func (r *Registry) changeLimit(ctx context.Context, name string, encoded []byte) error {
	if err := r.changeRegister(replicated.Write{Name: name, Value: encoded, Remove: encoded == nil}); err != nil {
		return err
	}
	change := audit.Change{Action: audit.LimitRemoved, Limit: name}
	if entry := r.sources.Get(sources.Published, name); encoded != nil && entry != nil {
		change = audit.Change{Action: audit.LimitPublished, Limit: name, Text: spec.DescribeQuota(entry)}
	}
	r.inspector.NoteChange(ctx, change)
	return nil
}
