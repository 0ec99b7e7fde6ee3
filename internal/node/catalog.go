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

// catalog has the published limits. The limits in use depend only on the register and on the configured limits, never
// on the order of changes. So all nodes agree.
type catalog struct {
	register *register.Register
	changes  chan struct{} // capacity 1; signals that the register must be saved
	logger   *slog.Logger

	mu       *sync.Mutex              // Node.limitsMu, which guards the maps
	entries  map[string]*catalogEntry // all definitions in the register
	children map[string]bool          // the names in entries that have a parent
	inUse    map[string]*catalogEntry // the definitions in use on this node
	warnings map[string]string        // the last warning about each limit
}

// catalogEntry is a decoded published limit. It never changes.
type catalogEntry struct {
	limit spec.Spec
	err   error // why this version cannot use the limit
}

// defines reports whether the entry is valid, and equal to l. The entry may be nil.
func (e *catalogEntry) defines(l spec.Spec) bool { return e != nil && e.err == nil && e.limit.Equal(l) }

func newCatalog(n *Node) *catalog {
	return &catalog{
		register: register.New(n.registerChanged),
		changes:  make(chan struct{}, 1),
		logger:   n.cfg.Logger,
		mu:       &n.limitsMu,
		entries:  map[string]*catalogEntry{},
		children: map[string]bool{},
		inUse:    map[string]*catalogEntry{},
		warnings: map[string]string{},
	}
}

// Published reports whether this node uses a published definition of the name.
func (c *catalog) Published(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inUse[name] != nil
}

// load updates one entry from the register.
func (c *catalog) load(name string) {
	delete(c.children, name)
	encoded, ok := c.register.Get(name)
	if !ok {
		delete(c.entries, name)
		return
	}
	limit, err := decodePublished(name, encoded)
	unchanged := err == nil && c.entries[name].defines(limit)
	if !unchanged { // syncPublished compares pointers, so a new entry makes it define the limit again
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

// The warnings about a published limit.
const (
	notInUse = "a published limit is not in use on this node"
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
	n.syncPublished(names...)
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
		n.syncPublished(limits...)
	}
}

// syncPublished updates the limits in use after these names have changed, in the register or on this node.
// The caller holds n.limitsMu.
func (n *Node) syncPublished(names ...string) {
	affected := make(map[string]bool, len(names)+len(n.catalog.children))
	for _, name := range names {
		n.catalog.load(name)
		affected[name] = true
	}
	maps.Copy(affected, n.catalog.children) // any change may break or mend a chain of parents

	var outdated []string
	depths := map[string]int{}
	for name := range affected {
		depth, usable := n.reviewPublished(name)
		if usable && n.catalog.inUse[name] != n.catalog.entries[name] {
			outdated = append(outdated, name)
			depths[name] = depth
		}
	}
	// Define parents before their children.
	slices.SortFunc(outdated, func(a, b string) int {
		return cmp.Or(cmp.Compare(depths[a], depths[b]), strings.Compare(a, b))
	})
	for _, name := range outdated {
		if err := n.usePublished(n.catalog.entries[name]); err != nil {
			n.catalog.warn(name, notInUse, err)
		}
	}
}

// reviewPublished reports whether this node can use the published definition of a name, and how many parents that has.
// It drops a published limit that must no longer be used, and logs why.
func (n *Node) reviewPublished(name string) (depth int, usable bool) {
	c := n.catalog
	entry := c.entries[name]
	if n.configured[name] {
		delete(c.inUse, name) // the configured definition has taken over the keys
	}
	switch {
	case entry == nil:
		delete(c.warnings, name)
		if c.inUse[name] != nil { // it was unpublished, which is the only change that deletes usage
			n.dropPublished(name)
			n.core.Engine.DeleteKeys(name)
		}
		return 0, false
	case n.configured[name]:
		c.warn(name, shadowed, nodeerr.ErrDefined)
		return 0, false
	case entry.err != nil:
		c.warn(name, notInUse, entry.err) // the old definition stays in use
		return 0, false
	}
	depth, err := spec.CheckParents(&entry.limit, n.findParent)
	if err != nil {
		c.warn(name, notInUse, err)
		n.dropPublished(name)
		return 0, false
	}
	delete(c.warnings, name)
	return depth, true
}

// findParent returns the definition that a published limit gets as its parent, or nil. A configured one wins.
func (n *Node) findParent(name string) *spec.Spec {
	if limiter, ok := lazymap.Load(&n.limiters, name); ok && n.configured[name] {
		return limiter.Current()
	}
	return n.catalog.find(name)
}

// find returns the published definition of a name, or nil if there is none that this version can read.
func (c *catalog) find(name string) *spec.Spec {
	if entry := c.entries[name]; entry != nil && entry.err == nil {
		return &entry.limit
	}
	return nil
}

// usePublished puts a published limit into use. The caller holds n.limitsMu.
func (n *Node) usePublished(entry *catalogEntry) error {
	name := entry.limit.Name
	if n.changesUnit(&entry.limit) {
		n.remove(name)
	}
	if err := n.define(entry.limit); err != nil {
		n.dropPublished(name)
		return err
	}
	n.catalog.inUse[name] = entry
	n.layers.notePublished()
	return nil
}

// changesUnit reports whether l would change a limit between tokens and permits. The engine cannot do that.
func (n *Node) changesUnit(l *spec.Spec) bool {
	limiter, ok := lazymap.Load(&n.limiters, l.Name)
	if !ok {
		return false
	}
	hasPermits := limiter.Current().Algorithm == spec.Concurrency
	wantsPermits := l.Algorithm == spec.Concurrency
	return hasPermits != wantsPermits
}

// dropPublished removes a published limit from this node. The caller holds n.limitsMu.
func (n *Node) dropPublished(name string) {
	n.remove(name)
	delete(n.catalog.inUse, name)
}
