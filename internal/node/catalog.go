package node

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
	"github.com/jatah-io/jatah/internal/node/published"
	"github.com/jatah-io/jatah/internal/register"
	"github.com/jatah-io/jatah/internal/spec"
)

// catalog has the definitions that apply to a name unless it is configured: the published one, and below that the
// default from Node.Define. The limits in use never depend on the order of changes, so all nodes agree.
type catalog struct {
	register *register.Register
	changes  chan struct{} // capacity 1; signals that the register must be saved
	logger   *slog.Logger
	defaults lazymap.Map[string, *catalogEntry] // only grows; written under mu

	mu         *sync.Mutex              // Node.limitsMu, which guards the maps
	entries    map[string]*catalogEntry // all definitions in the register
	children   map[string]bool          // the names that have a parent in entries or defaults
	inUse      map[string]*catalogEntry // the definitions in use on this node
	warnings   map[string]string        // the last warning about each limit
	replacedBy map[string]string        // the last logged source that replaces each default
}

// catalogEntry is a decoded published limit, or a default. It never changes.
type catalogEntry struct {
	limit     spec.Spec
	err       error // why this version cannot use the limit
	isDefault bool
}

// spec returns the definition, or nil if the entry is nil or unreadable.
func (e *catalogEntry) spec() *spec.Spec {
	if e == nil || e.err != nil {
		return nil
	}
	return &e.limit
}

// defines reports whether the entry is valid, and equal to l. The entry may be nil.
func (e *catalogEntry) defines(l spec.Spec) bool { return e != nil && e.err == nil && e.limit.Equal(l) }

func newCatalog(n *Node) *catalog {
	return &catalog{
		register:   register.New(n.registerChanged),
		changes:    make(chan struct{}, 1),
		logger:     n.cfg.Logger,
		mu:         &n.limitsMu,
		entries:    map[string]*catalogEntry{},
		children:   map[string]bool{},
		inUse:      map[string]*catalogEntry{},
		warnings:   map[string]string{},
		replacedBy: map[string]string{},
	}
}

// Published reports whether this node uses a published definition of the name.
func (c *catalog) Published(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inUse[name] != nil && !c.inUse[name].isDefault
}

// UsesDefault reports whether this node uses the default definition of the name.
func (c *catalog) UsesDefault(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inUse[name] != nil && c.inUse[name].isDefault
}

// defaultOf returns the default of a name, or nil. It needs no lock.
func (c *catalog) defaultOf(name string) *catalogEntry {
	entry, _ := lazymap.Load(&c.defaults, name)
	return entry
}

// load updates one entry from the register.
func (c *catalog) load(name string) {
	delete(c.children, name)
	if entry := c.defaultOf(name); entry != nil && entry.limit.Parent != "" {
		c.children[name] = true
	}
	encoded, ok := c.register.Get(name)
	if !ok {
		delete(c.entries, name)
		return
	}
	limit, err := decodePublished(name, encoded)
	unchanged := err == nil && c.entries[name].defines(limit)
	if !unchanged { // syncCatalog compares pointers, so a new entry makes it define the limit again
		c.entries[name] = &catalogEntry{limit: limit, err: err}
	}
	if err == nil && limit.Parent != "" {
		c.children[name] = true
	}
}

// decodePublished reads and checks an entry of the register.
func decodePublished(name string, encoded []byte) (spec.Spec, error) {
	limit, err := published.Decode(encoded)
	if err != nil {
		return limit, err
	}
	if err := limit.Validate(); err != nil {
		return limit, err
	}
	if limit.Name != name {
		return limit, fmt.Errorf("%w: it is the definition of %q", published.ErrUnreadable, limit.Name)
	}
	return limit, nil
}

// The warnings about an entry.
const (
	notInUse = "a published limit is not in use on this node"
	orphaned = "a limit is not in use until it fits its parents"
	shadowed = "a limit is both configured and published; the node uses the configured definition"
)

// warn logs a warning about a limit, unless the last warning was the same.
func (c *catalog) warn(name, text string, err error) {
	if warning := text + err.Error(); c.warnings[name] != warning {
		c.warnings[name] = warning
		c.logger.Warn(text, "limit", name, "err", err)
	}
}

// requestSave schedules a save of the register.
func (c *catalog) requestSave() {
	select {
	case c.changes <- struct{}{}:
	default: // a signal is already pending
	}
}

// registerChanged puts the changes of other members into use, and schedules a save of the register.
func (n *Node) registerChanged(names []string) {
	n.limitsMu.Lock()
	if n.core.Engine != nil { // otherwise openState reads all names later
		n.syncRegister(names)
	}
	n.limitsMu.Unlock()
	n.catalog.requestSave()
}

// syncAllPublished is syncRegister after a state file has changed the register.
func (n *Node) syncAllPublished() {
	n.limitsMu.Lock()
	defer n.limitsMu.Unlock()
	n.syncOverrides(append(n.catalog.register.BulkNames(), n.core.Overrides.Names()...))
	names := slices.AppendSeq(n.catalog.register.Names(), maps.Keys(n.catalog.entries))
	n.syncCatalog(names...)
}

// syncRegister puts changed names of the register into use. The caller holds n.limitsMu.
func (n *Node) syncRegister(names []string) {
	var limits, overrides []string
	for _, name := range names {
		if published.IsOverride(name) {
			overrides = append(overrides, name)
		} else {
			limits = append(limits, name)
		}
	}
	n.syncOverrides(overrides) // first, so that a new limit begins with its overrides
	if len(limits) > 0 {
		n.syncCatalog(limits...)
	}
}

// syncCatalog updates the limits in use after these names have changed, in the register or on this node.
// The caller holds n.limitsMu.
func (n *Node) syncCatalog(names ...string) {
	affected := make(map[string]bool, len(names)+len(n.catalog.children))
	for _, name := range names {
		n.catalog.load(name)
		affected[name] = true
	}
	maps.Copy(affected, n.catalog.children) // any change may break or mend a chain of parents

	var outdated []*catalogEntry
	depths := map[*catalogEntry]int{}
	for name := range affected {
		entry, depth := n.choose(name)
		switch {
		case entry == n.catalog.inUse[name]:
		case entry != nil:
			outdated = append(outdated, entry)
			depths[entry] = depth
		case n.configured[name]:
			delete(n.catalog.inUse, name) // the configured definition has taken over the keys
		default:
			n.dropEntry(name)
		}
	}
	// Define parents before their children.
	slices.SortFunc(outdated, func(a, b *catalogEntry) int {
		return cmp.Or(cmp.Compare(depths[a], depths[b]), strings.Compare(a.limit.Name, b.limit.Name))
	})
	for _, entry := range outdated {
		if err := n.useEntry(entry); err != nil {
			n.catalog.warn(entry.limit.Name, notInUse, err)
		}
	}
	for name := range affected {
		n.logSource(name)
	}
}

// choose returns the entry that this node should use for a name, or nil, and how many parents that has. It logs why it
// passes over an entry.
func (n *Node) choose(name string) (chosen *catalogEntry, depth int) {
	c := n.catalog
	var warning string
	var err error
	switch entry := c.entries[name]; {
	case entry == nil:
	case n.configured[name]:
		warning, err = shadowed, nodeerr.ErrDefined
	case entry.err != nil:
		warning, err = notInUse, entry.err
		chosen = c.inUse[name] // the old definition stays in use
	default:
		warning = notInUse
		if depth, err = spec.CheckParents(&entry.limit, n.findParent); err == nil {
			chosen = entry
		}
	}
	if entry := c.defaultOf(name); entry != nil && chosen == nil && !n.configured[name] {
		if parents, misfit := spec.CheckParents(&entry.limit, n.findUsableParent); misfit == nil {
			chosen, depth = entry, parents
		} else {
			warning, err = orphaned, misfit
		}
	}
	if err != nil {
		c.warn(name, warning, err)
	} else {
		delete(c.warnings, name)
	}
	return chosen, depth
}

// findParent returns the definition that a published limit gets as its parent, or nil. A configured one wins.
func (n *Node) findParent(name string) *spec.Spec {
	if limiter, ok := lazymap.Load(&n.limiters, name); ok && n.configured[name] {
		return limiter.Current()
	}
	return n.catalog.find(name)
}

// findUsableParent is findParent for a default. It passes over a published parent that is not in use, which would
// otherwise take the program's own chain of limits down with it.
func (n *Node) findUsableParent(name string) *spec.Spec {
	parent := n.findParent(name)
	if parent == nil || n.configured[name] {
		return parent
	}
	if _, err := spec.CheckParents(parent, n.findParent); err != nil {
		return n.catalog.defaultOf(name).spec()
	}
	return parent
}

// find returns the published definition of a name if this version can read it, or else the default, or nil.
func (c *catalog) find(name string) *spec.Spec {
	return cmp.Or(c.entries[name].spec(), c.defaultOf(name).spec())
}

// useEntry puts a definition of the catalog into use. The caller holds n.limitsMu.
func (n *Node) useEntry(entry *catalogEntry) error {
	name := entry.limit.Name
	if n.changesUnit(&entry.limit) {
		n.remove(name)
	}
	if err := n.install(entry.limit); err != nil {
		n.dropEntry(name)
		return err
	}
	n.catalog.inUse[name] = entry
	n.layers.noteEntry()
	return nil
}

// changesUnit reports whether l would change a limit between tokens and permits. The engine cannot do that.
func (n *Node) changesUnit(l *spec.Spec) bool {
	limiter, ok := lazymap.Load(&n.limiters, l.Name)
	return ok && limiter.Current().CountsPermits() != l.CountsPermits()
}

// dropEntry removes a limit that is not configured. The caller holds n.limitsMu.
func (n *Node) dropEntry(name string) {
	n.remove(name)
	delete(n.catalog.inUse, name)
}
