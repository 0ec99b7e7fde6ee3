package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/errtext"
	"github.com/jatah-io/jatah/internal/node/audit"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
	"github.com/jatah-io/jatah/internal/node/published"
	"github.com/jatah-io/jatah/internal/register"
	"github.com/jatah-io/jatah/internal/spec"
)

// A change waits announceTimeout for the other members. A bulk change takes longer to send and apply, so it waits as
// long again for every namesPerTimeout names.
const (
	announceTimeout = time.Second
	namesPerTimeout = 5000
)

// Publish defines or changes a limit on all nodes.
func (n *Node) Publish(ctx context.Context, l spec.Spec) (*Limiter, error) {
	limiter, err := n.publish(ctx, l)
	if err != nil {
		return nil, err
	}
	n.announce(ctx, l.Name, []string{l.Name})
	return limiter, nil
}

func (n *Node) publish(ctx context.Context, l spec.Spec) (*Limiter, error) {
	n.limitsMu.Lock()
	defer n.limitsMu.Unlock()
	encoded, err := n.checkPublish(&l)
	if err != nil {
		return nil, err
	}
	if !n.catalog.entries[l.Name].defines(l) {
		if err := n.changeLimit(ctx, l.Name, encoded); err != nil {
			return nil, err
		}
	}
	limiter, ok := n.Find(l.Name)
	if !ok { // another node has removed it, or its parent, at this moment
		return nil, fmt.Errorf("%w: %q was removed concurrently", nodeerr.ErrUnknownLimit, l.Name)
	}
	return limiter, nil
}

// checkPublish checks that this node may publish a limit, and encodes the limit. The caller holds n.limitsMu.
func (n *Node) checkPublish(l *spec.Spec) (encoded []byte, err error) {
	if err := l.Validate(); err != nil {
		return nil, err
	}
	encoded, err = published.Encode(*l)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w %q: %w", spec.ErrInvalidLimit, l.Name, err)
	case n.core.Leaving.Load():
		return nil, hybrid.ErrClosed
	case n.configured[l.Name]:
		return nil, fmt.Errorf("%w: %q; change it there, or remove it there first", nodeerr.ErrDefined, l.Name)
	}
	if own := n.catalog.defaultOf(l.Name).spec(); own != nil && own.CountsPermits() != l.CountsPermits() {
		return nil, spec.Errorf(l.Name, "the program defines it as %s, and its calls would fail after a change to or "+
			"from concurrency; choose another name", own.Algorithm)
	}
	if err := n.checkChains(l); err != nil {
		return nil, err
	}
	return encoded, n.checkMemory(l)
}

// checkMemory checks that the published limits stay within their share of Config.MaxMemory. A change that does not
// grow them always passes, so that limits can still be edited after MaxMemory was lowered.
func (n *Node) checkMemory(l *spec.Spec) error {
	growth := memoryOf(l)
	if old := n.catalog.entries[l.Name]; old != nil {
		growth -= memoryOf(&old.limit)
	}
	if n.cfg.MaxMemory == 0 || growth <= 0 {
		return nil
	}
	free := n.core.Engine.Budget().ForPublished()
	for _, entry := range n.catalog.entries {
		free -= memoryOf(&entry.limit)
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

// checkChains checks that a new definition fits its parents, and that it breaks the chain of no other in the catalog.
func (n *Node) checkChains(next *spec.Spec) error {
	findNext := func(name string) *spec.Spec {
		if name == next.Name {
			return next
		}
		return n.findParent(name)
	}
	if _, err := spec.CheckParents(next, findNext); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(n.catalog.children)) {
		if name == next.Name || n.configured[name] {
			continue
		}
		child := n.catalog.find(name)
		if _, err := spec.CheckParents(child, n.findParent); err != nil {
			continue // the chain is broken already
		}
		if _, err := spec.CheckParents(child, findNext); err != nil {
			problem := errtext.Errorf("%q: the limit %q could then not be used: %w", next.Name, name, err)
			return errtext.With(fmt.Errorf("%w %w", spec.ErrInvalidLimit, problem), errtext.Plain(problem))
		}
	}
	return nil
}

// Unpublish removes a published limit on all nodes.
func (n *Node) Unpublish(ctx context.Context, name string) error {
	if err := n.unpublish(ctx, name); err != nil {
		return err
	}
	n.announce(ctx, name, []string{name})
	return nil
}

func (n *Node) unpublish(ctx context.Context, name string) error {
	n.limitsMu.Lock()
	defer n.limitsMu.Unlock()
	if err := n.checkUnpublish(name); err != nil {
		return err
	}
	return n.changeLimit(ctx, name, nil)
}

// checkUnpublish checks that this node may remove a published limit. The caller holds n.limitsMu.
func (n *Node) checkUnpublish(name string) error {
	switch {
	case n.core.Leaving.Load():
		return hybrid.ErrClosed
	case n.configured[name]:
		return fmt.Errorf("%w: %q; remove it there", nodeerr.ErrDefined, name)
	}
	hasDefault := n.catalog.defaultOf(name) != nil // which then becomes the parent
	for _, child := range slices.Sorted(maps.Keys(n.catalog.children)) {
		if entry := n.catalog.inUse[child]; entry != nil && entry.limit.Parent == name && !hasDefault {
			return nodeerr.Explain(hybrid.ErrParent, "%q is the parent of %q; remove or change the child first", name, child)
		}
	}
	if _, ok := n.catalog.register.Get(name); !ok || published.IsOverride(name) {
		return fmt.Errorf("%w: %q is not published", nodeerr.ErrUnknownLimit, name)
	}
	return nil
}

// changeRegister saves writes, and then puts them into use, so that a full disk leaves the limits as they were.
// The caller holds n.limitsMu.
func (n *Node) changeRegister(writes ...register.Write) error {
	change, err := n.catalog.register.Prepare(writes...)
	if errors.Is(err, register.ErrFull) {
		return nodeerr.Explain(nodeerr.ErrFull, "%s", errtext.Plain(err))
	}
	if err != nil {
		return err
	}
	if n.core.State == nil {
		n.catalog.register.Commit(change)
	} else if err := n.core.State.Commit(change); err != nil {
		return err
	}
	n.syncRegister(namesOf(writes))
	return nil
}

func namesOf(writes []register.Write) []string {
	names := make([]string, len(writes))
	for i := range writes {
		names[i] = writes[i].Name
	}
	return names
}

// changeLimit saves an encoded definition, and then puts it into use. Nil removes the limit. The caller holds
// n.limitsMu.
func (n *Node) changeLimit(ctx context.Context, name string, encoded []byte) error {
	if err := n.changeRegister(register.Write{Name: name, Value: encoded, Remove: encoded == nil}); err != nil {
		return err
	}
	change := audit.Change{Action: audit.LimitRemoved, Limit: name}
	if entry := n.catalog.entries[name]; encoded != nil && entry != nil {
		change = audit.Change{Action: audit.LimitPublished, Limit: name, Text: spec.DescribeQuota(&entry.limit)}
	}
	n.inspector.NoteChange(ctx, change)
	return nil
}

// announce tells the other members of a change to some names of the register.
func (n *Node) announce(ctx context.Context, limit string, names []string) {
	if n.core.Cluster == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, announceTimeout*time.Duration(1+len(names)/namesPerTimeout))
	defer cancel()
	if err := n.core.Cluster.Announce(ctx, names...); err != nil {
		n.cfg.Logger.Info("a change has not reached all nodes yet", "limit", limit, "err", err)
	}
}
