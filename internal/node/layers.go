package node

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/jatah-io/jatah/internal/spec"
)

// layers has the two sources of a stateless node's configured limits. Node.limitsMu guards it.
type layers struct {
	learned []spec.Spec // from the servers
	own     []spec.Spec // from Config.Limits or SetLimits

	offer    []byte      // from which learned was decoded
	answered atomic.Bool // the first offer is in use; may be read without the lock

	covered  map[string]bool // the own limits in whose place the servers' are used
	skipped  bool            // some limit does not fit its parents
	outdated bool            // learnLimits must call applyLayers
}

// noteEntry records that a limit of the catalog has come into use. It may be the parent that a skipped limit lacks.
func (l *layers) noteEntry() { l.outdated = l.outdated || l.skipped }

// setOwnLayer is SetLimits on a stateless node. It checks the limits without those of the servers, so that the result
// does not depend on whether a server has answered. The caller holds n.limitsMu.
func (n *Node) setOwnLayer(limits []spec.Spec) error {
	findOld, findNew := finderOf(n.layers.own), finderOf(limits)
	findParent := func(name string) *spec.Spec { return cmp.Or(findNew(name), n.catalog.find(name)) }
	problems := make([]error, len(limits))
	for i := range limits {
		problems[i] = spec.Check(&limits[i], findOld(limits[i].Name), findParent)
	}
	if err := joinProblems(limits, problems); err != nil {
		return err
	}
	n.layers.own = make([]spec.Spec, len(limits))
	for i, l := range limits { // the caller may reuse its maps and slices
		l.Costs = maps.Clone(l.Costs)
		n.layers.own[i] = spec.Clone(l)
	}
	return n.applyLayers()
}

// applyLayers configures each name from the first layer that has a usable definition. A limit is unusable if its parent
// is missing, or comes from another layer and does not fit. The caller holds n.limitsMu.
func (n *Node) applyLayers() error {
	l := &n.layers
	l.outdated, l.skipped = false, false
	learned, own := slices.Clone(l.learned), slices.Clone(l.own)
	for {
		findLearned := finderOf(learned)
		isCovered := func(s spec.Spec) bool { return findLearned(s.Name) != nil }
		limits := slices.Concat(learned, slices.DeleteFunc(slices.Clone(own), isCovered))
		problems := n.checkConfigured(limits)
		if problems == nil {
			n.logCovered(own, isCovered)
			return n.configure(limits)
		}
		l.skipped = true
		unusable := map[string]bool{}
		for i, err := range problems {
			if err != nil {
				unusable[limits[i].Name] = true
				n.cfg.Logger.Warn(orphaned, "limit", limits[i].Name, "err", err)
			}
		}
		own = slices.DeleteFunc(own, func(s spec.Spec) bool { return unusable[s.Name] && !isCovered(s) })
		learned = slices.DeleteFunc(learned, func(s spec.Spec) bool { return unusable[s.Name] })
	}
}

// logCovered logs each own limit that the servers have begun or ceased to define.
func (n *Node) logCovered(own []spec.Spec, isCovered func(spec.Spec) bool) {
	covered := make(map[string]bool, len(own))
	for _, l := range own {
		covered[l.Name] = isCovered(l)
		switch was := n.layers.covered[l.Name]; {
		case covered[l.Name] && !was:
			n.cfg.Logger.Info("the servers define a limit of this node too", "limit", l.Name, "uses", "servers")
		case !covered[l.Name] && was:
			n.cfg.Logger.Info("the servers no longer define a limit of this node", "limit", l.Name, "uses", "own")
		}
	}
	n.layers.covered = covered
}
