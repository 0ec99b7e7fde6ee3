package node

import (
	"cmp"
	"maps"
	"slices"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

// maxDefaults bounds the names that Define accepts. Nothing removes them, and each takes about 17 KB.
const maxDefaults = 1000

// Define sets the default definition of a name on this node, and returns the Limiter of the name.
func (n *Node) Define(l spec.Spec) (*Limiter, error) {
	if n.core.Leaving.Load() {
		return nil, hybrid.ErrClosed
	}
	// A program may repeat the call with each request, so that must not wait for limitsMu, whose holder may be writing
	// to the disk.
	if limiter, ok := n.Find(l.Name); ok && n.catalog.defaultOf(l.Name).defines(l.WithDefaults()) {
		return limiter, nil
	}
	if err := n.addDefault(l); err != nil {
		return nil, err
	}
	limiter, _ := n.Lookup(l.Name)
	return limiter, nil
}

func (n *Node) addDefault(l spec.Spec) error {
	if err := l.Validate(); err != nil {
		return err
	}
	l = l.WithDefaults()
	l.Costs = maps.Clone(l.Costs) // the caller may reuse the map

	n.limitsMu.Lock()
	defer n.limitsMu.Unlock()
	c := n.catalog
	switch old := c.defaultOf(l.Name); {
	case old.defines(l):
		return nil
	case old != nil:
		return spec.Errorf(l.Name, "Define was called with another definition of this name (%s); "+
			"choose another name, or use Limiter.With for a rate that varies", spec.DescribeQuota(&old.limit))
	case lazymap.Len(&c.defaults) >= maxDefaults:
		return nodeerr.Explain(nodeerr.ErrFull, "Define accepts %d names, and %q is one more; "+
			"define one limit for all users, and give each a key, and its own rate with Limiter.With", maxDefaults, l.Name)
	}
	if _, err := spec.CheckParents(&l, n.findParentOfDefault); err != nil {
		return err
	}
	lazymap.Store(&c.defaults, l.Name, &catalogEntry{limit: l, isDefault: true})
	n.syncCatalog(l.Name)
	return nil
}

// findParentOfDefault prefers the program's own parents, so that no change by an operator can keep it from starting.
// Nor must an outage of the servers, so until they answer, it assumes that they have a suitable parent.
func (n *Node) findParentOfDefault(name string) *spec.Spec {
	parent := cmp.Or(n.catalog.defaultOf(name).spec(), n.findParent(name))
	if parent == nil && n.AwaitsLimits() {
		return &spec.Spec{Name: name, Algorithm: spec.TokenBucket}
	}
	return parent
}

// UsesDefault reports whether the definition in use is that of [Node.Define].
func (n *Node) UsesDefault(name string) bool { return n.catalog.UsesDefault(name) }

// logSource logs when another definition replaces the default of a name, and when the default applies again. The
// caller holds n.limitsMu.
func (n *Node) logSource(name string) {
	c := n.catalog
	if c.defaultOf(name) == nil {
		return
	}
	var source string
	switch entry := c.inUse[name]; {
	case n.configured[name] && slices.ContainsFunc(n.layers.learned, func(s spec.Spec) bool { return s.Name == name }):
		source = "servers"
	case n.configured[name]:
		source = "own"
	case entry == nil: // choose has logged why
		return
	case !entry.isDefault:
		source = "published"
	}
	if source == c.replacedBy[name] {
		return
	}
	c.replacedBy[name] = source
	if source == "" {
		n.cfg.Logger.Info("the program's default for a limit applies again", "limit", name, "uses", "default")
	} else {
		n.cfg.Logger.Info("another definition replaces the program's default for a limit", "limit", name, "uses", source)
	}
}
