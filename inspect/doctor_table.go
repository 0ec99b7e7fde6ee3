package inspect

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// tableStatus is a node's view of the member table, the coordinator and its own lease.
type tableStatus struct {
	Coordinator string   // "": unknown
	Table       uint64   // version; 0: none
	Members     []string // of the table, sorted
	Leased      bool
	Lapses      uint64 // of its lease, during Uptime
	Uptime      time.Duration
}

func (n *Node) tableStatus() *tableStatus {
	s := n.parts.Engine.Health()
	return &tableStatus{Coordinator: s.Coordinator, Table: s.Table, Members: slices.Sorted(slices.Values(s.Members)),
		Leased: s.Leased, Lapses: s.LeaseLapses, Uptime: time.Since(n.began)}
}

// checkSize looks at the number of members in the asker's table.
func (w *review) checkSize() {
	if w.info.Table == 0 {
		return
	}
	if w.info.K < w.expect {
		w.problem("members", nil,
			fmt.Sprintf("The member table has %d of the %d nodes that are expected.", w.info.K, w.expect),
			"Start the others, or correct cluster.expect. If they run, their logs say why they do not join.")
	}
	outside := func(m MemberInfo) bool { return m.State == Alive && !m.InTable }
	if w.info.K == 2 && !slices.ContainsFunc(w.info.Members, outside) {
		w.note("two_nodes", nil,
			"Two nodes cannot tell a dead host from a network partition. If the coordinator stops answering, "+
				"the other node has no lease. On that node, fallback wait leaves requests undecided, "+
				"and fallback share uses the whole limit after 3 s.",
			"Start a third node, on a third host, if limits must hold and stay usable in that case.")
	}
}

// checkAddresses looks for living members that announce the same address.
func (w *review) checkAddresses() {
	at := map[string][]string{}
	for _, m := range w.info.Members {
		if m.State == Alive && m.Addr != "" {
			at[m.Addr] = append(at[m.Addr], m.Name)
		}
	}
	for _, addr := range slices.Sorted(maps.Keys(at)) {
		if names := at[addr]; len(names) > 1 {
			w.problem("addresses", names, fmt.Sprintf("%s announce the same address, %s.", list(names), addr),
				"Set cluster.advertise of each node to an address that leads to this process only.")
		}
	}
}

// checkTables looks for nodes that live outside the member table, and compares the tables of the others.
func (w *review) checkTables() {
	const advice = "This is normal for a few seconds after a node joins or leaves. If it lasts, " +
		"open UDP and TCP between all nodes, and see their logs."
	var newest tableStatus // the one with the highest version of the table
	for _, name := range w.names() {
		if s := w.reports[name].TableStatus; s != nil && s.Table > newest.Table {
			newest = *s
		}
	}
	tables := map[string]string{}
	for _, name := range w.names() {
		switch s := w.reports[name].TableStatus; {
		case s == nil:
		case !s.Leased && !slices.Contains(newest.Members, name):
			w.problem("table", []string{name}, name+" is alive but not in the member table, so it owns no keys.",
				advice)
		default:
			tables[name] = fmt.Sprintf("version %d (%s)", s.Table, list(s.Members))
		}
	}
	if groups, text := grouped(tables); groups > 1 {
		w.problem("table", slices.Sorted(maps.Keys(tables)), "The member tables differ: "+text+".", advice)
	}
}

// A lease lapses often if it has lapsed manyLapses times, and more than once in lapseEvery on average.
// Single lapses are normal: the death of a coordinator can cost every member one.
const (
	manyLapses = 5
	lapseEvery = time.Hour
)

// checkLeases looks for members without a coordinator, without a lease, or with a lease that lapses often.
func (w *review) checkLeases() {
	var leaderless []string
	for _, name := range w.names() {
		switch s := w.reports[name].TableStatus; {
		case s == nil || s.Table == 0:
		case s.Coordinator == "":
			leaderless = append(leaderless, name)
		case !s.Leased:
			w.problem("lease", []string{name},
				fmt.Sprintf("%s has no lease from the coordinator %s, so it decides for no key.", name, s.Coordinator),
				"Check that the coordinator runs, and that UDP passes both ways between it and all nodes.")
		case s.Lapses >= manyLapses && s.Lapses > uint64(s.Uptime/lapseEvery):
			w.note("lease", []string{name},
				fmt.Sprintf("The lease of %s has lapsed %d times in %v.", name, s.Lapses, s.Uptime.Round(time.Second)),
				"Fallback decides for its keys each time. Look for lost packets, and for a throttled processor "+
					"on this node and on the coordinator.")
		}
	}
	if len(leaderless) > 0 {
		w.problem("coordinator", leaderless, fmt.Sprintf("No coordinator is known to %s.", list(leaderless)),
			"A coordinator needs a majority of the voters. Start the missing nodes, or repair the network. "+
				"If a node is gone for good, run: jatah forget NODE.")
	}
}
