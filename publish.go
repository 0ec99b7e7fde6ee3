package jatah

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/node/published"
)

// announceWait is how long Publish and Unpublish wait for the other members.
const announceWait = time.Second

// catalog has the published limits. The limits in use depend only on the register and on this node's own limits, never
// on the order of changes. So all nodes agree. Node.defining guards the maps.
type catalog struct {
	reg   *cluster.Register
	defs  map[string]*definition // all definitions in the register
	under map[string]bool        // the names in defs that have a parent
	used  map[string]*definition // the definitions in use on this node
	told  map[string]string      // the last warning about each limit

	changes chan struct{} // capacity 1; signals that the register must be saved
}

// definition is a decoded published limit. It never changes.
type definition struct {
	limit Limit
	spec  hybrid.Spec
	err   error // this version cannot read it
}

func newCatalog(n *Node) *catalog {
	p := &catalog{defs: map[string]*definition{}, under: map[string]bool{}, used: map[string]*definition{},
		told:    map[string]string{},
		changes: make(chan struct{}, 1)}
	p.reg = cluster.NewRegister(func(names []string) {
		n.defining.Lock()
		if n.parts.Engine != nil { // otherwise openState adopts all names later
			n.adopt(names...)
		}
		n.defining.Unlock()
		p.changed()
	})
	return p
}

// Publish defines or changes a limit on all nodes, as [Node.Limit] does on one. With Config.StateDir, the limit
// survives a stop of the whole cluster.
//
// When Publish returns, all reachable members use the limit. It waits for silent members for one second, or until ctx
// ends, and that is no error. They get the limit later, and so do new members.
//
// A node that defines the same name itself keeps its own definition. A node that lacks the Parent uses the limit once
// the Parent is there. If two nodes publish a name at the same time, the same definition wins everywhere. Limits that
// conflict, such as two that are each other's parent, are logged and not used.
//
// After an error, nothing has changed. The error is ErrClosed, ErrLimit, or that of writing to Config.StateDir.
// ErrLimit also means that this node defines the name itself, or that the published limits are too many or too large.
func (n *Node) Publish(ctx context.Context, l Limit) (*Limiter, error) {
	s, err := l.spec()
	if err != nil {
		return nil, err
	}
	value, err := published.Encode(l)
	if err != nil {
		return nil, fmt.Errorf("%w %q: %w", ErrLimit, l.Name, err)
	}
	x, err := n.publish(s, l, value)
	if err != nil {
		return nil, err
	}
	n.announce(ctx, s.Name)
	return x, nil
}

func (n *Node) publish(s hybrid.Spec, l Limit, value []byte) (*Limiter, error) {
	name := s.Name
	n.defining.Lock()
	defer n.defining.Unlock()
	switch {
	case n.parts.Leaving.Load():
		return nil, ErrClosed
	case n.own[name]:
		return nil, fmt.Errorf("%w: %q; change it there, or remove it there first", errs.ErrDefined, name)
	}
	was := n.pub.defs[name]
	if err := n.allowed(name, &definition{limit: l, spec: s}); err != nil {
		return nil, err
	}
	if was == nil || was.err != nil || !was.limit.Equal(l) {
		if err := n.roomToPublish(&l); err != nil {
			return nil, err
		}
		if err := n.change(name, value); err != nil {
			return nil, err
		}
	}
	x, ok := n.limiters.Load(name)
	if !ok { // another node has removed it, or its parent, at this moment
		return nil, fmt.Errorf("%w: %q was removed meanwhile", ErrUnknownLimit, name)
	}
	return x, nil
}

// roomToPublish checks that the published limits stay within their share of Config.MaxMemory, or do not grow.
func (n *Node) roomToPublish(l *Limit) error {
	grows := l.bytes()
	if was := n.pub.defs[l.Name]; was != nil {
		grows -= was.limit.bytes()
	}
	if n.cfg.MaxMemory == 0 || grows <= 0 {
		return nil
	}
	room := n.parts.Engine.Budget().ForPublished()
	for _, d := range n.pub.defs {
		room -= d.limit.bytes()
	}
	if grows > room {
		return fmt.Errorf("%w: published limits may take a quarter of max_memory; remove some, or raise max_memory",
			errs.ErrFull)
	}
	return nil
}

// bytes is about the memory that a limit takes on each node, with its metrics.
func (l *Limit) bytes() int64 {
	const perLimit, perPlan, perRoute = 17 << 10, 2 << 10, 256
	return int64(perLimit + perPlan*(len(l.Plans)+len(l.Overrides)) + perRoute*len(l.Costs))
}

// allowed checks that a definition fits its parents, and that it breaks no other published limit.
func (n *Node) allowed(name string, next *definition) error {
	p := n.pub
	var fit []string
	for other := range p.under {
		if _, err := n.fits(p.defs[other]); err == nil && !n.own[other] {
			fit = append(fit, other)
		}
	}
	was, had := p.defs[name]
	defer func() {
		if delete(p.defs, name); had {
			p.defs[name] = was
		}
	}()
	p.defs[name] = next
	if _, err := n.fits(next); err != nil {
		return err
	}
	slices.Sort(fit)
	for _, other := range fit {
		if _, err := n.fits(p.defs[other]); err != nil && other != name {
			return fmt.Errorf("%w %q: the published limit %q could then not be used: %w", ErrLimit, name, other, err)
		}
	}
	return nil
}

// Unpublish removes a published limit and its keys on all nodes. It waits like [Node.Publish]. Nodes that define the
// name themselves keep their limit. The cluster remembers the last 10000 removals, so a returning node does not bring
// the limit back.
//
// The error is ErrUnknownLimit or ErrClosed. It is ErrLimit if this node defines the name itself, or if the limit is
// the Parent of a published limit. If writing to Config.StateDir fails, that is the error, and the limit stays.
func (n *Node) Unpublish(ctx context.Context, name string) error {
	if err := n.unpublish(name); err != nil {
		return err
	}
	n.announce(ctx, name)
	return nil
}

func (n *Node) unpublish(name string) error {
	n.defining.Lock()
	defer n.defining.Unlock()
	switch {
	case n.parts.Leaving.Load():
		return ErrClosed
	case n.own[name]:
		return fmt.Errorf("%w: %q; remove it there", errs.ErrDefined, name)
	}
	for _, child := range slices.Sorted(maps.Keys(n.pub.under)) {
		if n.pub.used[child] != nil && n.pub.defs[child].limit.Parent == name {
			return fmt.Errorf("%w: %q is the parent of %q; remove or change the child first",
				errs.ErrParent, name, child)
		}
	}
	if _, ok := n.pub.reg.Get(name); !ok {
		return fmt.Errorf("%w: %q", ErrUnknownLimit, name)
	}
	return n.change(name, nil)
}

// change saves a definition and then puts it into use. A nil value removes the limit. The caller holds n.defining.
func (n *Node) change(name string, value []byte) (err error) {
	apply := func() error {
		if value == nil {
			n.pub.reg.Delete(name)
			return nil
		}
		return n.pub.reg.Put(name, value)
	}
	if n.parts.State == nil {
		err = apply()
	} else {
		err = n.parts.State.ChangeLimit(name, value, apply)
	}
	if errors.Is(err, cluster.ErrFull) {
		return fmt.Errorf("%w: %s", errs.ErrFull, strings.TrimPrefix(err.Error(), "jatah: "))
	}
	if err == nil {
		n.adopt(name)
	}
	return err
}

// isPublished reports whether this node uses a published definition of the name.
func (n *Node) isPublished(name string) bool {
	n.defining.Lock()
	defer n.defining.Unlock()
	return n.pub.used[name] != nil
}

// announce tells the other members of a change.
func (n *Node) announce(ctx context.Context, name string) {
	if n.parts.Cluster == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, announceWait)
	defer cancel()
	if err := n.parts.Cluster.Announce(ctx, name); err != nil {
		n.cfg.Logger.Info("a published limit is not known everywhere yet", "limit", name, "err", err)
	}
}

// adopt updates the limits in use after these names have changed, in the register or in this program. The caller holds
// n.defining.
func (n *Node) adopt(names ...string) {
	p := n.pub
	todo := make(map[string]bool, len(names)+len(p.under))
	for _, name := range names {
		p.read(name)
		todo[name] = true
	}
	maps.Copy(todo, p.under)
	type fitting struct {
		name  string
		depth int
	}
	var use []fitting
	for name := range todo {
		if d := n.judge(name); d != nil {
			depth, _ := n.fits(d)
			use = append(use, fitting{name, depth})
		}
	}
	// Define parents before their children.
	slices.SortFunc(use, func(a, b fitting) int {
		return cmp.Or(cmp.Compare(a.depth, b.depth), strings.Compare(a.name, b.name))
	})
	for _, u := range use {
		if err := n.usePublished(p.defs[u.name]); err != nil {
			p.tell(n, u.name, notInUse, err)
		}
	}
}

// adoptAll is adopt after a state file has changed the register.
func (n *Node) adoptAll() {
	n.defining.Lock()
	defer n.defining.Unlock()
	n.adopt(slices.AppendSeq(n.pub.reg.Names(), maps.Keys(n.pub.defs))...)
}

const notInUse = "a published limit is not in use on this node"

// judge returns the published definition that must replace the current one, or nil. It removes a published limit that
// can no longer be used.
func (n *Node) judge(name string) *definition {
	p := n.pub
	d := p.defs[name]
	var err error
	switch {
	case n.own[name]:
		if delete(p.used, name); d != nil {
			p.tell(n, name, "this node defines a limit that is also published; the node uses its own definition",
				errs.ErrDefined)
		} else {
			delete(p.told, name)
		}
		return nil
	case d == nil:
		delete(p.told, name)
	case d.err != nil:
		p.tell(n, name, notInUse, d.err) // the old definition stays in use
		return nil
	default:
		if _, err = n.fits(d); err == nil {
			if delete(p.told, name); p.used[name] == d {
				return nil
			}
			return d
		}
		p.tell(n, name, notInUse, err)
	}
	if p.used[name] != nil {
		n.remove(name)
		delete(p.used, name)
	}
	return nil
}

// read copies one entry of the register into defs.
func (p *catalog) read(name string) {
	delete(p.under, name)
	value, live := p.reg.Get(name)
	if !live {
		delete(p.defs, name)
		return
	}
	d := &definition{}
	if d.limit, d.err = published.Decode[Limit](value); d.err == nil {
		d.spec, d.err = d.limit.spec()
	}
	if d.err == nil && d.limit.Name != name {
		d.err = fmt.Errorf("%w: it is the definition of %q", published.ErrUnreadable, d.limit.Name)
	}
	if was := p.defs[name]; was != nil && was.err == nil && d.err == nil && was.limit.Equal(d.limit) {
		d = was
	}
	if p.defs[name] = d; d.err == nil && d.limit.Parent != "" {
		p.under[name] = true
	}
}

// fits checks a definition against its own and published parents, and returns their number.
func (n *Node) fits(d *definition) (depth int, err error) {
	return hybrid.CheckParents(&d.spec, func(name string) *hybrid.Spec {
		if x, ok := n.limiters.Load(name); ok && n.own[name] {
			return new(x.limit.Spec())
		}
		if up := n.pub.defs[name]; up != nil && up.err == nil {
			return &up.spec
		}
		return nil
	})
}

// usePublished puts a published limit into use. The caller holds n.defining.
func (n *Node) usePublished(d *definition) error {
	if was, ok := n.limiters.Load(d.spec.Name); ok && countsPermits(was.limit.Spec()) != countsPermits(d.spec) {
		n.remove(d.spec.Name) // the engine cannot change a limit between tokens and permits
	}
	_, err := n.define(d.spec, d.limit.Costs)
	delete(n.own, d.spec.Name)
	if err != nil {
		n.remove(d.spec.Name)
		delete(n.pub.used, d.spec.Name)
		return err
	}
	n.pub.used[d.spec.Name] = d
	return nil
}

func countsPermits(s hybrid.Spec) bool { return s.Rule != nil && s.Rule.Algorithm == Concurrency }

// mustMakeWay reports whether a published limit must be removed before s can replace it. That is so if one counts
// tokens and the other permits. The caller holds n.defining.
func (n *Node) mustMakeWay(s *hybrid.Spec) bool {
	was, ok := n.limiters.Load(s.Name)
	return ok && n.pub.used[s.Name] != nil && countsPermits(was.limit.Spec()) != countsPermits(*s)
}

// makeWay removes published limits and their keys. Call it only when their replacement can no longer fail. The caller
// holds n.defining.
func (n *Node) makeWay(names ...string) {
	for _, name := range names {
		n.remove(name)
		delete(n.pub.used, name)
	}
}

// tell logs a warning about a limit, unless the last warning was the same.
func (p *catalog) tell(n *Node, name, text string, err error) {
	if what := text + err.Error(); p.told[name] != what {
		p.told[name] = what
		n.cfg.Logger.Warn(text, "limit", name, "err", err)
	}
}

// changed asks for the register to be saved soon.
func (p *catalog) changed() {
	select {
	case p.changes <- struct{}{}:
	default:
	}
}
