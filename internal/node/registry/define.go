package registry

import (
	"cmp"
	"maps"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
	"github.com/jatah-io/jatah/internal/node/registry/sources"
	"github.com/jatah-io/jatah/internal/spec"
)

// maxDefaults bounds the names that Define accepts. Nothing removes them, and each takes about 17 KB.
const maxDefaults = 1000

// Define sets the default definition of a name on this node, and returns the Limiter of the name.
func (r *Registry) Define(l spec.Spec) (*hybrid.Limiter, error) {
	if r.core.Leaving.Load() {
		return nil, hybrid.ErrClosed
	}
	// A program may repeat the call with each request, so that must not wait for mu, whose holder may be writing
	// to the disk.
	if limiter, ok := r.Find(l.Name); ok && r.sources.Has(sources.Default, l.WithDefaults()) {
		return limiter, nil
	}
	if err := r.addDefault(l); err != nil {
		return nil, err
	}
	limiter, _ := r.Lookup(l.Name)
	return limiter, nil
}

func (r *Registry) addDefault(l spec.Spec) error {
	if err := l.Validate(); err != nil {
		return err
	}
	l = l.WithDefaults()
	l.Costs = maps.Clone(l.Costs) // the caller may reuse the map

	r.mu.Lock()
	defer r.mu.Unlock()
	switch old := r.sources.Get(sources.Default, l.Name); {
	case r.sources.Has(sources.Default, l):
		return nil
	case old != nil:
		return spec.Errorf(l.Name, "Define was called with another definition of this name (%s); "+
			"choose another name, or use Limiter.With for a rate that varies", spec.DescribeQuota(old))
	case r.sources.Len(sources.Default) >= maxDefaults:
		return nodeerr.Explain(nodeerr.ErrFull, "Define accepts %d names, and %q is one more; "+
			"define one limit for all users, and give each a key, and its own rate with Limiter.With", maxDefaults, l.Name)
	}
	if _, err := spec.CheckParents(&l, r.findParentOfDefault); err != nil {
		return err
	}
	r.sources.Put(sources.Default, l.Name, &l)
	r.apply(l.Name)
	if r.covered(sources.Default, l.Name) {
		r.logSource(l.Name)
	}
	signal(r.ownChanged)
	return nil
}

// findParentOfDefault prefers the program's own parents, so that no change by an operator can keep it from starting.
// Nor must an outage of the servers, so until they answer, it assumes that they have a suitable parent.
func (r *Registry) findParentOfDefault(name string) *spec.Spec {
	parent := cmp.Or(r.sources.Get(sources.Default, name), r.inUse[name].Limit)
	if parent == nil && r.AwaitsLimits() {
		return &spec.Spec{Name: name, Algorithm: spec.TokenBucket}
	}
	return parent
}
