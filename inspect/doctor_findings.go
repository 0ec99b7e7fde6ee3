package inspect

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/cluster/askall"
	"github.com/jatah-io/jatah/hybrid"
)

// review turns the checkups of all members into findings.
type review struct {
	asker   string
	info    Info
	expect  int               // the asker's Config.Expect
	specs   []hybrid.Spec     // the asker's limits
	waited  map[string]uint64 // by limit, the asker's decisions that waited
	reports map[string]*checkup
	missing map[string]error

	out []Finding
}

func (w *review) problem(check string, nodes []string, problem, advice string) {
	w.out = append(w.out, Finding{Check: check, Nodes: nodes, Problem: problem, Advice: advice})
}

func (w *review) note(check string, nodes []string, problem, advice string) {
	w.out = append(w.out, Finding{Check: check, Note: true, Nodes: nodes, Problem: problem, Advice: advice})
}

// names returns the members that have answered, sorted.
func (w *review) names() []string { return slices.Sorted(maps.Keys(w.reports)) }

func (w *review) findings() []Finding {
	w.checkMembers()
	w.checkSize()
	w.checkAddresses()
	w.checkTables()
	w.checkLeases()
	w.checkViews()
	for _, from := range w.names() {
		for _, l := range w.reports[from].Links {
			if !w.gone(l.To) || w.reports[l.To] != nil { // gossip may list a dead member for some seconds more
				w.checkLink(from, &l)
			}
		}
	}
	w.checkLimits()
	w.checkBursts()
	w.checkSettings()
	w.checkVersions()
	w.checkRedis()
	for _, name := range w.names() {
		w.checkClock(name, w.reports[name])
		w.checkResources(name, w.reports[name])
	}
	return ordered(w.out)
}

// gone says whether the asker knows that a member has failed or left.
func (w *review) gone(name string) bool {
	return slices.ContainsFunc(w.info.Members, func(m MemberInfo) bool { return m.Name == name && m.State != Alive })
}

// checkMembers looks for members that have failed or did not answer.
func (w *review) checkMembers() {
	if !w.info.Ready {
		w.problem("members", []string{w.asker}, fmt.Sprintf("%s is not ready to decide: %s.", w.asker, w.info.Reason),
			"Wait, and ask again; /readyz says 200 when the node is ready.")
	}
	for _, m := range w.info.Members {
		if m.State != Failed {
			continue
		}
		failed := m.Name + " has just failed"
		if !m.Since.IsZero() {
			failed = m.Name + " failed at " + m.Since.UTC().Format(time.RFC3339)
		}
		advice := fmt.Sprintf("Start it again; if it is gone for good, run: jatah forget %s.", m.Name)
		if m.InTable {
			w.problem("members", []string{m.Name}, failed+" and is still in the member table.", advice)
		} else if m.Since.IsZero() || time.Since(m.Since) < w.info.Grace {
			w.note("members", []string{m.Name}, failed+"; the others have taken over its keys.", advice)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(w.missing)) {
		switch err := w.missing[name]; {
		case w.gone(name):
		case errors.Is(err, askall.ErrUnknownTopic):
			w.note("versions", []string{name}, fmt.Sprintf("%s runs a version that cannot report its health.", name),
				"Update it.")
		default:
			w.problem("members", []string{name},
				fmt.Sprintf("%s is a member but has not answered %s over UDP or TCP.",
					name, w.asker),
				fmt.Sprintf("If the node is down, it will be marked as failed in a few seconds. If it runs, "+
					"read the findings about UDP and TCP, and run jatah doctor --addr with the address of %s.", name))
		}
	}
}

// checkViews looks for members that some see and others do not.
func (w *review) checkViews() {
	for _, name := range w.names() {
		var blind []string
		for _, by := range w.names() {
			if _, found := slices.BinarySearch(w.reports[by].Members, name); !found {
				blind = append(blind, by)
			}
		}
		if len(blind) > 0 {
			both := append(slices.Clone(blind), name)
			slices.Sort(both)
			w.problem("views", both, fmt.Sprintf("%s is not seen as a member by %s, though others see it.",
				name, list(blind)),
				"This is normal for a few seconds after a start or a network fault. If it lasts, "+
					"open TCP and UDP between them, and see their logs.")
		}
	}
}

// link returns the report of member from about member to, or nil.
func (w *review) link(from, to string) *link {
	if r := w.reports[from]; r != nil {
		if i := slices.IndexFunc(r.Links, func(l link) bool { return l.To == to }); i >= 0 {
			return &r.Links[i]
		}
	}
	return nil
}

// checkLink checks one direction between two members. A firewall may block only one direction.
func (w *review) checkLink(from string, l *link) {
	back := w.link(l.To, from)
	packets := l.Reach.Packet || back != nil && back.Heard > 0
	both := []string{from, l.To}
	slices.Sort(both)
	addr := l.Addr
	if r := w.reports[l.To]; r != nil && r.Addr != "" {
		addr = r.Addr
	}
	switch {
	case !packets && !l.Reach.Stream && back != nil && (back.Reach.Packet || l.Heard > 0):
		w.problem("packets", both, fmt.Sprintf("Nothing from %s arrives at %s; the other direction works.", from, l.To),
			fmt.Sprintf("Open UDP and TCP from %s to %s in firewalls and network policies.", w.at(from), addr))
	case !packets && !l.Reach.Stream && back == nil:
		w.problem("packets", both,
			fmt.Sprintf("%s gets no answer from %s over UDP or TCP. It is unknown which direction fails.", from, l.To),
			fmt.Sprintf("Open UDP and TCP from %s to %s and back, if %s runs.", w.at(from), addr, l.To))
	case !packets && !l.Reach.Stream:
		w.problem("packets", both, fmt.Sprintf("Nothing from %s arrives at %s.", from, l.To),
			fmt.Sprintf("Open UDP and TCP from %s to %s.", w.at(from), addr))
	case !packets:
		w.problem("packets", both, fmt.Sprintf("UDP packets from %s do not arrive at %s; TCP does.", from, l.To),
			fmt.Sprintf("Open UDP from %s to %s in firewalls, network policies and security groups. In Kubernetes, "+
				"list the port with protocol UDP too.", w.at(from), addr))
	case l.Reach.Packet && !l.Reach.Full:
		size := w.reports[from].PacketSize
		w.problem("full_packets", both,
			fmt.Sprintf("UDP packets of %d bytes from %s do not arrive at %s; small ones do.", size, from, l.To),
			fmt.Sprintf(`The network path silently drops packets above its MTU. Give its tunnel or interface an MTU `+
				`of %d or more, let ICMP "fragmentation needed" through, or embed with a smaller Config.PacketSize.`,
				size+ipUDP))
	case l.Reach.Packet && !l.Reach.Stream:
		w.problem("streams", both, fmt.Sprintf("TCP from %s to %s is closed; UDP packets arrive.", from, l.To),
			fmt.Sprintf("Open TCP from %s to %s: joins and long messages need it.", w.at(from), addr))
	case l.Reach.Packet && l.Silent > 0 && (back == nil || back.Reach.Packet):
		w.problem("silence", both, fmt.Sprintf("%s has answered no report of %s for %v, though packets pass both ways.",
			l.To, from, l.Silent.Round(100*time.Millisecond)),
			fmt.Sprintf("If it lasts, %s is overloaded or was paused: check its CPU usage, "+
				"its CPU limit and jatah_pauses_total.", l.To))
	}
}

// ipUDP is the size of the IPv6 and UDP headers, in bytes.
const ipUDP = 48

// at returns the address of a member, or its name if it did not answer.
func (w *review) at(name string) string {
	if r := w.reports[name]; r != nil && r.Addr != "" {
		return r.Addr
	}
	return name
}

// grouped groups nodes by their value. The text has the form "n1 and n2: a; n3: b".
func grouped(said map[string]string) (groups int, text string) {
	nodes := map[string][]string{}
	var order []string
	for _, name := range slices.Sorted(maps.Keys(said)) {
		if s := said[name]; nodes[s] == nil {
			order = append(order, s)
		}
		nodes[said[name]] = append(nodes[said[name]], name)
	}
	var parts []string
	for _, s := range order {
		parts = append(parts, list(nodes[s])+": "+s)
	}
	return len(order), strings.Join(parts, "; ")
}

// checkLimits looks for limits that are defined differently, or not everywhere.
func (w *review) checkLimits() {
	digests := map[string]map[string][]string{} // the nodes, by limit and digest
	for _, node := range w.names() {
		for limit, d := range w.reports[node].Limits {
			if digests[limit] == nil {
				digests[limit] = map[string][]string{}
			}
			digests[limit][d] = append(digests[limit][d], node)
		}
	}
	for _, limit := range slices.Sorted(maps.Keys(digests)) {
		var who []string
		var groups []string
		for _, nodes := range digests[limit] {
			who = append(who, nodes...)
			groups = append(groups, list(nodes))
		}
		slices.Sort(who)
		slices.Sort(groups)
		if len(groups) > 1 {
			w.problem("limits", who, fmt.Sprintf("The limit %s is not defined the same on all nodes: one way on %s.",
				limit, strings.Join(groups, ", another on ")),
				"The owner of a key decides by its own definition, so answers depend on the key. "+
					"Give all nodes the same file, or define it over the API; "+
					"`jatah limits --addr` of each node shows what it has.")
		}
		if len(who) < len(w.reports) {
			var without []string
			for _, node := range w.names() {
				if _, found := slices.BinarySearch(who, node); !found {
					without = append(without, node)
				}
			}
			w.problem("limits", without,
				fmt.Sprintf("The limit %s is defined on %s and not on %s.", limit, list(who), list(without)),
				"Requests for the limit fail at nodes that lack it. Give all nodes the same file, "+
					"or define the limit over the API.")
		}
	}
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

func (w *review) checkVersions() {
	said := map[string]string{}
	for node, r := range w.reports {
		said[node] = r.Version
		if r.Protocol > 0 {
			said[node] = fmt.Sprintf("%s, protocol %d", r.Version, r.Protocol)
		}
	}
	if groups, text := grouped(said); groups > 1 {
		w.note("versions", w.names(), fmt.Sprintf("The nodes run different versions: %s.", text),
			"That is normal during an upgrade. Finish the upgrade.")
	}
}

const (
	// clockApart is how much clocks may differ. NTP keeps them within milliseconds.
	clockApart = 500 * time.Millisecond
	// clockStepped is the smallest jump of a clock that is reported.
	clockStepped = time.Second
)

func (w *review) checkClock(name string, r *checkup) {
	if off := r.ahead.Abs() - r.unsure; off > clockApart {
		word := "ahead of"
		if r.ahead < 0 {
			word = "behind"
		}
		w.problem("clock", []string{name}, fmt.Sprintf("The clock of %s is %v %s that of %s.",
			name, r.ahead.Abs().Round(10*time.Millisecond), word, w.asker),
			"Synchronize both clocks with NTP. Only clock and calendar windows are affected: "+
				"their starts differ by that much.")
	}
	if r.Step.Abs() > clockStepped {
		word := "forward"
		if r.Step < 0 {
			word = "back"
		}
		w.note("clock", []string{name},
			fmt.Sprintf("The clock of %s was set %s by %v since the node started, or the machine slept.",
				name, word, r.Step.Abs().Round(time.Millisecond)),
			"If the clock was wrong before, restart the node: its windows still follow the old clock.")
	}
}

// checkResources checks the buffers, files, memory and disk of a node.
func (w *review) checkResources(name string, r *checkup) {
	who := []string{name}
	const sysctl = "Set the sysctl net.core.rmem_max to the requested size (deploy/sysctl-jatah.conf) and " +
		"restart the node."
	if r.BufferGiven < r.BufferWanted {
		text := fmt.Sprintf("%s asked for a UDP receive buffer of %d KiB and got %d KiB",
			name, r.BufferWanted>>10, r.BufferGiven>>10)
		if r.BufferDrops > 0 {
			w.problem("buffer", who, fmt.Sprintf("%s; the kernel has dropped %d packets for it since it started.",
				text, r.BufferDrops), sysctl)
		} else {
			w.note("buffer", who, text+"; no packet has been dropped yet.",
				sysctl+" Small clusters do not need this.")
		}
	} else if r.BufferDrops > 0 {
		w.note("buffer", who, fmt.Sprintf("The kernel has dropped %d packets for %s since it started: "+
			"it did not read them in time.", r.BufferDrops, name), "If the number grows, give the node more CPU time.")
	}
	if r.FilesMax > 0 && r.Files > r.FilesMax/5*4 {
		w.problem("files", who, fmt.Sprintf("%s has %d files and connections open, of at most %d.", name, r.Files,
			r.FilesMax),
			"Raise LimitNOFILE of its service (ulimit -n), or find the client that keeps so many connections.")
	}
	w.checkMemory(name, r)
	if r.Asks > 1000 && r.AsksTimedOut > r.Asks/20 {
		w.note("asks", who, fmt.Sprintf("Owners answered %s too late for %d of %d requests since it started.",
			name, r.AsksTimedOut, r.Asks),
			"Packets are lost or owners are slow: look for findings about packets and buffers, "+
				"and at the processor time of all nodes.")
	}
	if r.StateFailures > 0 {
		w.problem("state", who, fmt.Sprintf("%s could not write its state %d times since it started.",
			name, r.StateFailures),
			"The node's log says why. Check the free space and the permissions of state_dir, then restart the node.")
	}
}

func (w *review) checkMemory(name string, r *checkup) {
	if r.MemoryMax == 0 {
		return
	}
	who := []string{name}
	// Go's limit leaves out the program's code, and what a flood allocates during one collection.
	margin := min(max(r.MemoryMax/10, 40<<20), r.MemoryMax/2)
	advised := fmt.Sprintf("Set GOMEMLIMIT in the node's environment somewhat below its memory limit: %dMiB.",
		(r.MemoryMax-margin)>>20)
	switch {
	case r.MemoryGo == 0 && r.MemoryUsed < r.MemoryMax/2:
		w.note("memory", who, fmt.Sprintf("%s is killed if it uses more than %d MiB, "+
			"but Go does not know this limit: GOMEMLIMIT is not set.", name, r.MemoryMax>>20), advised)
	case r.MemoryGo == 0:
		w.problem("memory", who,
			fmt.Sprintf(
				"%s is killed if it uses more than %d MiB, but Go does not know this limit: GOMEMLIMIT is not set.",
				name, r.MemoryMax>>20), advised)
	case r.MemoryGo > r.MemoryMax:
		w.problem("memory", who,
			fmt.Sprintf("GOMEMLIMIT of %s, %d MiB, is above its memory limit of %d MiB.",
				name, r.MemoryGo>>20, r.MemoryMax>>20), advised)
	}
	if r.MemoryUsed > r.MemoryMax/20*19 {
		w.problem("memory", who, fmt.Sprintf("%s uses %d MiB, and is killed if it exceeds %d MiB.",
			name, r.MemoryUsed>>20, r.MemoryMax>>20), "Give the node more memory, or set max_memory or max_keys.")
	}
}
