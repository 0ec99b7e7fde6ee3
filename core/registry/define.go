package registry

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/core/internal/published"
	"github.com/jatah-io/jatah/core/internal/sources"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

// maxDefaults bounds the names that a program has defined at one time. Each takes about 17 KB.
const maxDefaults = 1000

// maxAdoptionWait bounds the waits of all calls of Define together, because an outvoted instance waits in vain.
const maxAdoptionWait = 250 * time.Millisecond

// Define sets the default definition of a name on this node, and returns the Limiter of the name.
func (r *Registry) Define(l spec.Spec) (*hybrid.Limiter, error) {
	return r.define(l, func(old, _ *spec.Spec) error {
		return spec.Errorf(old.Name, "Define was called with another definition of this name (%s); choose another "+
			"name, or use Limiter.With for a rate that varies, or Redefine after a reload", spec.DescribeQuota(old))
	})
}

// Redefine is like [Registry.Define], but replaces an earlier default unless that breaks another limit of the program.
func (r *Registry) Redefine(l spec.Spec) (*hybrid.Limiter, error) {
	return r.define(l, func(_, next *spec.Spec) error {
		return cmp.Or(checkChains(next, slices.Collect(maps.Values(r.programLimits())), r.findParentOfDefault),
			r.checkPlansKept(sources.Default, next.Name, next))
	})
}

// Undefine removes the default definition of a name, unless another limit needs it as its parent.
func (r *Registry) Undefine(name string) error {
	return r.change(func() error {
		if r.sources.Get(sources.Default, name) == nil {
			return nodeerr.Explain(hybrid.ErrUnknownLimit, "this program has not called Define for %.100q", name)
		}
		var needParent []*spec.Spec
		if r.sources.Get(r.ownSource(), name) == nil { // otherwise the children keep the parent from the node's file
			needParent = slices.Collect(maps.Values(r.programLimits()))
		}
		isLastDefinition := r.inUse[name].Source == sources.Default && r.sources.Get(sources.Adopted, name) == nil
		if isLastDefinition {
			needParent = append(needParent, r.children()...) // the published ones too
		}
		for _, l := range needParent {
			if l.Parent == name {
				return spec.Errorf(name, "it is the parent of %q; remove that limit first", l.Name)
			}
		}
		r.sources.Put(sources.Default, name, nil)
		r.apply(name)
		chans.Signal(r.ownChanged)
		return nil
	})
}

// define calls checkChange under r.mu if the name has another default already.
func (r *Registry) define(l spec.Spec, checkChange func(old, next *spec.Spec) error) (*hybrid.Limiter, error) {
	if r.parts.Leaving.Load() {
		return nil, hybrid.ErrClosed
	}
	l = l.Normalized()
	// A program may repeat the call with each request, so that must not wait for mu, whose holder may be writing
	// to the disk.
	if _, ok := r.Find(l.Name); !ok || !r.sources.Has(sources.Default, l.WithDefaults()) {
		r.defining.Add(1)
		defer r.defining.Add(-1)
		if err := r.putDefault(l, checkChange); err != nil {
			return nil, err
		}
	}
	if r.parts.IsInstance && r.defining.Load() > 0 { // a repeated call must not overtake the first, which may be waiting
		r.awaitAdoption(l.Name)
	}
	limiter, _ := r.Lookup(l.Name)
	return limiter, nil
}

// awaitAdoption waits while the servers enforce another default, so that a job does not spend its predecessor's limit.
func (r *Registry) awaitAdoption(name string) {
	if !r.mayBeAdopted(name) {
		return
	}
	deadline := time.Now().Add(<-r.waitLeft) // callers take turns, so time in which several wait counts once
	for r.mayBeAdopted(name) && time.Now().Before(deadline) {
		time.Sleep(time.Millisecond)
	}
	r.waitLeft <- time.Until(deadline)
}

// mayBeAdopted reports whether the definition of Define applies here but is outvoted, and a leader could change that.
func (r *Registry) mayBeAdopted(name string) bool {
	l, source := r.sources.First(sources.Servers, name)
	own, _ := published.Encode(*l) // it cannot fail for a valid limit
	reachesLeader := r.parts.Engine.Leader() != "" && len(r.parts.Cluster.Answers()) > 0
	return source == sources.Default && reachesLeader && r.isOutvoted(offeredLimit{name, own})
}

func (r *Registry) putDefault(l spec.Spec, checkChange func(old, next *spec.Spec) error) error {
	l, err := l.Accept()
	if err != nil {
		return err
	}
	l = l.WithDefaults()
	l.Costs = maps.Clone(l.Costs) // the caller may reuse the map

	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.sources.Get(sources.Default, l.Name)
	switch {
	case r.sources.Has(sources.Default, l):
		return nil
	case old != nil:
		if err := checkChange(old, &l); err != nil {
			return err
		}
	case r.sources.Len(sources.Default) >= maxDefaults:
		return nodeerr.Explain(nodeerr.ErrFull, "Define accepts %d names, and %q is one more; "+
			"define one limit for all users, and give each a key, and its own rate with Limiter.With; "+
			"remove unused limits with Undefine", maxDefaults, l.Name)
	}
	if err := cmp.Or(spec.Check(&l, old, r.findParentOfDefault), r.checkCountsKept(&l)); err != nil {
		return err
	}
	r.sources.Put(sources.Default, l.Name, &l)
	r.apply(l.Name)
	if r.covered(sources.Default, l.Name) {
		r.logSource(l.Name)
	}
	chans.Signal(r.ownChanged)
	return nil
}

// findParentOfDefault prefers the program's own parents, so that no change by an operator can keep it from starting.
// Nor must an outage of the servers, so until they answer, it assumes that they have a suitable parent.
func (r *Registry) findParentOfDefault(name string) *spec.Spec {
	parent := cmp.Or(r.sources.Get(sources.Default, name), r.sources.Get(sources.Instance, name), r.inUse[name].Limit)
	if parent == nil && r.AwaitsLimits() {
		return &spec.Spec{Name: name, Algorithm: spec.TokenBucket}
	}
	return parent
}
