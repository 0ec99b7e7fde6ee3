package inspector

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/lib/buildinfo"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/spec"
)

// review turns the health reports of all members into findings.
type review struct {
	self    string
	info    inspect.Info
	expect  int              // how many nodes this node's configuration expects
	specs   []spec.Spec      // this node's limits
	waits   []waitReport     // of all members
	debts   map[string]int64 // see peekDebts
	unsaved string           // the changes without an expiry, unless a node may save them
	reports map[string]*healthReport
	missing []string

	missingSeeds []string // of this node, if it is stateful
	scaledDown   bool     // all other stateful members have left gracefully

	out []inspect.Finding
}

func (w *review) problem(check string, nodes []string, problem, advice string) {
	w.out = append(w.out, inspect.Finding{Check: check, Nodes: nodes, Problem: problem, Advice: advice})
}

func (w *review) note(check string, nodes []string, problem, advice string) {
	w.out = append(w.out, inspect.Finding{Check: check, Note: true, Nodes: nodes, Problem: problem, Advice: advice})
}

// names returns the members that have responded, sorted.
func (w *review) names() []string { return slices.Sorted(maps.Keys(w.reports)) }

// stateful returns the stateful members that have responded, sorted.
func (w *review) stateful() []string {
	return slices.DeleteFunc(w.names(), func(name string) bool { return w.reports[name].IsInstance })
}

func (w *review) findings() []inspect.Finding {
	w.useServerSettings()
	w.checkMembers()
	w.checkJoined()
	w.checkSize()
	w.checkManyServers()
	w.checkZones()
	w.checkAddresses()
	w.checkEpochs()
	w.checkBackups()
	w.checkLoss()
	w.checkLeases()
	w.checkInstances()
	w.checkConnections()
	w.checkProfile()
	w.checkDistance()
	w.checkLateOwners()
	w.checkViews()
	w.checkLinks()
	w.checkLimits()
	w.checkExcess()
	w.checkWaits()
	w.checkDebts()
	w.checkSettings()
	w.checkUnsaved()
	w.checkVersions()
	for _, name := range w.names() {
		w.checkClock(name, w.reports[name])
		w.checkFailures(name, w.reports[name])
	}
	return ordered(w.out)
}

// gone says whether this node knows that a member has failed or left.
func (w *review) gone(name string) bool {
	return slices.ContainsFunc(w.info.Members, func(m inspect.MemberInfo) bool {
		return m.Name == name && m.State != inspect.Alive
	})
}

// checkMembers looks for members that have failed or did not respond.
func (w *review) checkMembers() {
	if !w.info.Ready {
		w.problem("members", []string{w.self}, fmt.Sprintf("%s is not ready: %s.", w.self, w.info.Reason),
			"Wait and retry; /readyz returns 200 when the node is ready.")
	}
	for _, m := range w.info.Members {
		if m.State != inspect.Failed {
			continue
		}
		failed := m.Name + " has just failed"
		if !m.Since.IsZero() {
			failed = m.Name + " failed at " + m.Since.UTC().Format(time.RFC3339)
		}
		if m.InView {
			w.problem("members", []string{m.Name}, failed+", and the others have not taken over yet.",
				fmt.Sprintf("That takes a few seconds. If it persists, start the node again, "+
					"or if it is gone for good, run: jatah forget %s.", m.Name))
		} else {
			w.note("members", []string{m.Name}, failed+"; the others have taken over any keys that it owned.",
				fmt.Sprintf("No action is needed once it is back or replaced. It is forgotten after ten minutes if it is "+
					"proven dead and replaced, and otherwise after a week. To rotate the secret before then, make sure that "+
					"it is gone, and run: jatah forget %s.", m.Name))
		}
	}
	for _, name := range w.missing {
		if !w.gone(name) {
			w.problem("members", []string{name},
				fmt.Sprintf("%s is a member but has not responded to %s.", name, w.self),
				fmt.Sprintf("If the node is down, it will be marked as failed in a few seconds. If it runs, "+
					"read the findings about packets and streams, and run jatah doctor --addr with the address of %s.", name))
		}
	}
}

// checkViews looks for stateful members that some see and others do not.
func (w *review) checkViews() {
	for _, name := range w.stateful() {
		missedBy := slices.DeleteFunc(w.stateful(), func(by string) bool {
			_, found := slices.BinarySearch(w.reports[by].Members, name)
			return found
		})
		if len(missedBy) > 0 {
			both := append(slices.Clone(missedBy), name)
			slices.Sort(both)
			w.problem("views", both, fmt.Sprintf("%s is not seen as a member by %s, though others see it.",
				name, display.List(missedBy)),
				"This is normal for a few seconds after a start or a network fault. If it persists, "+
					"open the cluster port between them, and see their logs.")
		}
	}
}

// grouped groups nodes by their value. The text has the form "n1 and n2: a; n3: b".
func grouped(values map[string]string) (groups int, text string) {
	nodes := map[string][]string{}
	var order []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if s := values[name]; nodes[s] == nil {
			order = append(order, s)
		}
		nodes[values[name]] = append(nodes[values[name]], name)
	}
	parts := convert.All(order, func(s string) string { return display.List(nodes[s]) + ": " + s })
	return len(order), strings.Join(parts, "; ")
}

// checkLimits looks for limits that are defined differently, or only on some stateful nodes. An instance uses the
// servers' configured and published limits, so only its other limits can differ.
func (w *review) checkLimits() {
	stateful := w.stateful()
	onServers := map[string]bool{}
	for _, node := range stateful {
		for limit := range w.reports[node].Limits {
			if r := w.reports[node]; !r.Defaults[limit] && !r.Adopted[limit] {
				onServers[limit] = true
			}
		}
	}
	digests := map[string]map[string][]string{} // the nodes, by limit and digest
	for _, node := range w.names() {
		for limit, d := range w.reports[node].Limits {
			if w.reports[node].IsInstance && onServers[limit] {
				continue
			}
			if digests[limit] == nil {
				digests[limit] = map[string][]string{}
			}
			digests[limit][d] = append(digests[limit][d], node)
		}
	}
	for _, limit := range slices.Sorted(maps.Keys(digests)) {
		groups := slices.SortedFunc(maps.Values(digests[limit]), slices.Compare)
		who := slices.Sorted(slices.Values(slices.Concat(groups...)))
		if digest, ok := w.adoptedDigest(limit); ok {
			w.checkOutvoted(limit, digest, who, groups)
		} else if len(groups) > 1 {
			ways := convert.All(groups, func(nodes []string) string {
				return fmt.Sprintf("%s (%s)", display.List(nodes), w.reports[nodes[0]].Quotas[limit])
			})
			w.limitsDiffer(limit, who, groups,
				fmt.Sprintf("The limit %s is not defined the same on all nodes: one way on %s. Except in split mode, each "+
					"key follows the definition of its owner (%s), until that node is updated or replaced.",
					limit, strings.Join(ways, ", another on "), w.ownersText()),
				"Give all nodes the same definition; `jatah limits --addr` of each node shows what it has.")
		}
		without := slices.DeleteFunc(slices.Clone(stateful), func(node string) bool { return slices.Contains(who, node) })
		hasDefault := func(node string) bool { return w.reports[node].Defaults[limit] }
		if len(without) > 0 && (onServers[limit] || slices.ContainsFunc(stateful, hasDefault)) {
			w.limitsDiffer(limit, without, [][]string{who, without},
				fmt.Sprintf("The limit %s is defined on %s and not on %s.", limit, display.List(who), display.List(without)),
				"Give all peers or servers the same limits, because each may own keys of every limit. If two programs run "+
					"as peers, set cluster.servers (Config.Servers) of one to the other's addresses.")
		}
	}
}

// ownersText names the members that own keys.
func (w *review) ownersText() string {
	owners := slices.DeleteFunc(slices.Clone(w.info.Members), func(m inspect.MemberInfo) bool { return m.Partitions == 0 })
	return cmp.Or(display.List(convert.All(owners, func(m inspect.MemberInfo) string { return m.Name })), "none yet")
}

// longestDeployment is how long two groups of nodes may differ before that is a problem.
const longestDeployment = time.Hour

// longestUptime returns for how long the oldest of some nodes has run, or 0 if none of them says.
func (w *review) longestUptime(nodes []string) (longest time.Duration) {
	for _, name := range nodes {
		if r := w.reports[name]; r != nil && r.Membership != nil {
			longest = max(longest, r.Membership.Uptime)
		}
	}
	return longest
}

// limitsDiffer reports that groups of nodes disagree about a limit. That is only a note while a deployment explains it:
// the definitions come from code, and at most one group has run for over an hour.
func (w *review) limitsDiffer(limit string, nodes []string, groups [][]string, problem, advice string) {
	fromCode, oldGroups := true, 0
	for _, group := range groups {
		// Servers outlive deployments, so the age of an adopted definition is that of the instances that have it.
		own := slices.DeleteFunc(slices.Clone(group), func(name string) bool { return w.reports[name].Adopted[limit] })
		for _, name := range own {
			fromCode = fromCode && (w.reports[name].Limits[limit] == "" || w.reports[name].Defaults[limit])
		}
		if uptime := w.longestUptime(own); uptime == 0 || uptime > longestDeployment { // 0: no instance has it
			oldGroups++
		}
	}
	if !fromCode || oldGroups > 1 {
		w.problem("limits", nodes, problem, advice)
		return
	}
	w.note("limits", nodes, problem,
		"That is normal during a deployment, and becomes a problem after an hour. If none is under way: "+advice)
}

// checkSettings looks for settings that differ between nodes.
func (w *review) checkSettings() {
	settings := map[string]map[string]string{}
	for node, r := range w.reports {
		for s, v := range r.Settings {
			if settings[s] == nil {
				settings[s] = map[string]string{}
			}
			settings[s][node] = v
		}
	}
	for _, s := range slices.Sorted(maps.Keys(settings)) {
		if groups, text := grouped(settings[s]); groups > 1 {
			w.problem("settings", slices.Sorted(maps.Keys(settings[s])),
				fmt.Sprintf("%s is not the same on all nodes: %s.", s, text),
				fmt.Sprintf("Set %s to the same value on all nodes, and restart them one after the other.", s))
		}
	}
}

// checkUnsaved looks for changes that are meant to last, although no node saves them.
func (w *review) checkUnsaved() {
	if w.unsaved != "" {
		w.note("state", nil,
			fmt.Sprintf("No node saves its state, so a stop of all nodes discards %s without an expiry.", w.unsaved),
			"Rolling deployments discard nothing. For a change that must outlast a full stop, "+
				"set state_dir (Config.StateDir), or make the change in your code or configuration.")
	}
}

// checkVersions looks for different versions and protocols. A node whose build has not recorded its version can only
// differ by its protocol.
func (w *review) checkVersions() {
	values := map[string]string{}
	versions, protocols := map[string]bool{}, map[uint8]bool{}
	for node, r := range w.reports {
		if r.Version != "" && r.Version != buildinfo.UnknownVersion {
			versions[r.Version] = true
		}
		protocols[r.Protocol] = true
		values[node] = fmt.Sprintf("%s, protocol %d", cmp.Or(r.Version, "an unknown version"), r.Protocol)
	}
	if len(versions) > 1 || len(protocols) > 1 {
		_, text := grouped(values)
		w.note("versions", w.names(), fmt.Sprintf("The nodes run different versions: %s.", text),
			"That is normal during an upgrade. Finish the upgrade.")
	}
}
