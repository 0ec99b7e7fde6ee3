package jatah

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/costs"
	"github.com/jatah-io/jatah/internal/node/errs"
)

// Limit defines a limit on this node, and returns its Limiter. Define the same limit on all nodes, or use
// [Node.Publish]. A Parent must be defined first. The error is ErrLimit or ErrClosed.
//
// If the name exists, Limit changes that limit while it is in use, and returns the same Limiter. A key of a bucket
// keeps the tokens that it has left, up to the new Burst. A key of a window keeps its count. Only a change to or from
// mode Split resets the keys, so one more burst may pass. On this node, the definition wins over a published one.
func (n *Node) Limit(l Limit) (*Limiter, error) {
	s, err := l.spec()
	if err != nil {
		return nil, err
	}
	n.defining.Lock()
	defer n.defining.Unlock()
	if n.parts.Leaving.Load() {
		return nil, ErrClosed
	}
	if n.mustMakeWay(&s) {
		if problems := n.parts.Engine.CheckAll([]hybrid.Spec{s}, []string{s.Name}); problems != nil {
			return nil, problems[0]
		}
		n.makeWay(s.Name)
	}
	x, err := n.define(s, l.Costs)
	n.adopt(s.Name)
	return x, err
}

// define gives a checked definition to the engine and to its Limiter. The caller holds n.defining.
func (n *Node) define(s hybrid.Spec, routes map[string]int64) (*Limiter, error) {
	h, err := n.parts.Engine.Define(s)
	if err != nil {
		return nil, err
	}
	x, ok := n.limiters.Load(s.Name)
	if !ok {
		x = newLimiter(h, n.parts.Engine.Now, n.cfg.slack())
		if n.parts.Leaving.Load() {
			x.endWaits()
		}
	}
	x.forgetRemoved()
	table := costs.New(routes)
	x.each(func(x *Limiter) { x.costs.Store(table) })
	if !ok {
		n.limiters.Store(s.Name, x)
	}
	x.each(func(x *Limiter) { x.waiters.Redefined() })
	n.own[s.Name] = true
	return x, nil
}

// Lookup returns the Limiter of a limit, or false if the node has no limit of this name.
// The name may also be a definition, as in [Node.Resolve]. Use Resolve if you need the reason for a failure.
func (n *Node) Lookup(name string) (*Limiter, bool) {
	l, err := n.Resolve(name)
	return l, err == nil
}

// Limits returns the definitions of all limits, sorted by name.
func (n *Node) Limits() []Limit {
	var ls []Limit
	for _, s := range n.parts.Engine.Specs() {
		d := limitOf(s)
		if l, ok := n.limiters.Load(s.Name); ok {
			d.Costs = l.costs.Load().Map()
		}
		ls = append(ls, d)
	}
	slices.SortFunc(ls, func(a, b Limit) int { return strings.Compare(a.Name, b.Name) })
	return ls
}

// RemoveLimit removes a limit that this program has defined, and reports whether there was one.
//
// If a limit of this name is published, that limit takes over the keys. Otherwise the keys are dropped, and
// all calls on the Limiter end with ErrClosed. Children of the limit fail with ErrLimit until it is defined again.
//
// If other members still have the limit, this node goes on deciding its keys for them. These keys are reset once.
func (n *Node) RemoveLimit(name string) bool {
	n.defining.Lock()
	defer n.defining.Unlock()
	return n.release(name)
}

// release does the work of RemoveLimit. The caller holds n.defining.
func (n *Node) release(name string) bool {
	if !n.own[name] {
		return false
	}
	delete(n.own, name)
	if n.adopt(name); n.pub.used[name] == nil {
		n.remove(name)
	}
	return true
}

// remove drops a limit, published or not. The caller holds n.defining.
func (n *Node) remove(name string) bool {
	ok := n.parts.Engine.Remove(name)
	delete(n.own, name)
	if l, had := n.limiters.LoadAndDelete(name); had {
		l.endWaits()
	}
	return ok
}

// SetLimits replaces all limits that this program has defined, for example after reloading a file. It works like
// [Node.Limit] for the given limits, in any order, and like [Node.RemoveLimit] for the others. Requests go on
// meanwhile. Each sees the old or the new definition of its limit.
//
// If any limit is wrong, nothing changes. The error then joins one ErrLimit for each wrong limit. A closed node
// returns ErrClosed.
func (n *Node) SetLimits(limits ...Limit) error {
	specs, err := specsOf(limits)
	if err != nil {
		return err
	}
	n.defining.Lock()
	defer n.defining.Unlock()
	if n.parts.Leaving.Load() {
		return ErrClosed
	}
	gone := n.notAmong(specs)
	// A limit is not missing if a published one takes its place.
	missing := slices.DeleteFunc(slices.Clone(gone), func(name string) bool { return n.pub.defs[name] != nil })
	var way []string
	for i := range specs {
		if n.mustMakeWay(&specs[i]) {
			way = append(way, specs[i].Name)
		}
	}
	if problems := n.parts.Engine.CheckAll(specs, append(missing, way...)); problems != nil {
		return joinLimits(limits, problems)
	}
	n.makeWay(way...)
	for _, i := range parentsFirst(specs) {
		if _, err := n.define(specs[i], limits[i].Costs); err != nil {
			return &errs.LimitError{Limit: limits[i].Name, Err: err}
		}
	}
	// Remove limits last, because one of them may have been a parent until now.
	for _, name := range gone {
		n.release(name)
	}
	n.adopt(slices.Collect(maps.Keys(n.own))...)
	return nil
}

// CheckLimits returns the error that [Start] would return for these limits, without starting a node. In addition to
// [Limit.Validate], it finds repeated names and bad parents.
func CheckLimits(limits ...Limit) error {
	specs, err := specsOf(limits)
	if err != nil {
		return err
	}
	byName, problems := make(map[string]*hybrid.Spec, len(specs)), make([]error, len(specs))
	for i := range specs {
		byName[specs[i].Name] = &specs[i]
	}
	for i := range specs {
		_, problems[i] = hybrid.CheckParents(&specs[i], func(name string) *hybrid.Spec { return byName[name] })
	}
	return joinLimits(limits, problems)
}

func specsOf(limits []Limit) ([]hybrid.Spec, error) {
	specs, problems := make([]hybrid.Spec, len(limits)), make([]error, len(limits))
	seen := make(map[string]bool, len(limits))
	bad := false
	for i, l := range limits {
		if specs[i], problems[i] = l.spec(); problems[i] == nil && seen[l.Name] {
			problems[i] = fmt.Errorf("%w %q: the name is given twice; rename or remove one of the limits",
				ErrLimit, l.Name)
		}
		seen[l.Name] = true
		bad = bad || problems[i] != nil
	}
	if bad {
		return nil, joinLimits(limits, problems)
	}
	return specs, nil
}

// joinLimits joins the errors of several limits, each with the limit's name.
func joinLimits(limits []Limit, problems []error) error {
	var all []error
	for i, err := range problems {
		if err != nil {
			all = append(all, &errs.LimitError{Limit: limits[i].Name, Err: err})
		}
	}
	return errors.Join(all...)
}

// notAmong returns the sorted names of this program's limits that are not in specs.
func (n *Node) notAmong(specs []hybrid.Spec) (gone []string) {
	stay := make(map[string]bool, len(specs))
	for i := range specs {
		stay[specs[i].Name] = true
	}
	for name := range n.own {
		if !stay[name] {
			gone = append(gone, name)
		}
	}
	slices.Sort(gone)
	return gone
}

// parentsFirst returns the indexes of specs, with each parent before its children. Defining limits in this order never
// creates a cycle of parents on the way from the old set to the new one.
func parentsFirst(specs []hybrid.Spec) []int {
	index := make(map[string]int, len(specs))
	for i := range specs {
		index[specs[i].Name] = i
	}
	order, depth := make([]int, len(specs)), make([]int, len(specs))
	for i := range specs {
		order[i] = i
		for up := i; depth[i] <= len(specs); depth[i]++ {
			parent, ok := index[specs[up].Parent]
			if !ok {
				break
			}
			up = parent
		}
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(depth[a], depth[b]) })
	return order
}

// limitsByName returns the definitions for package inspect, which cannot name their type.
func (n *Node) limitsByName() map[string]any {
	byName := map[string]any{}
	for _, l := range n.Limits() {
		byName[l.Name] = l
	}
	return byName
}
