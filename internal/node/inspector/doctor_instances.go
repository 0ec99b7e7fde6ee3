package inspector

import (
	"fmt"
	"maps"
	"net"
	"slices"
)

// instanceFaults collects the faulty links between stateless nodes. Those nodes share their firewall rules, so a closed
// port usually affects all pairs, and one finding for each kind of fault says enough. The zero value is ready.
type instanceFaults struct {
	checked int // pairs
	byKind  [len(linkFaults)]faultyPairs
}

type faultyPairs struct {
	pairs        []string
	nodes, ports map[string]bool
}

// linkFaults are the kinds of faults. A pair has the first one that applies to either direction.
var linkFaults = [...]struct {
	applies      func(*link) bool
	check, fault string
	open         string // the protocols to open; "" for a small MTU
}{
	{func(l *link) bool { return !l.Reach.Packet && !l.Reach.Stream }, "packets", "Nothing passes", "UDP and TCP"},
	{func(l *link) bool { return !l.Reach.Packet }, "packets", "UDP is closed", "UDP"},
	{func(l *link) bool { return !l.Reach.Stream }, "streams", "TCP is closed", "TCP"},
	{func(l *link) bool { return !l.Reach.Full }, "full_packets", "Only small UDP packets pass", ""},
}

// add takes in the directions that were checked between two members.
func (f *instanceFaults) add(a, b string, directions ...*link) {
	f.checked++
	for i, kind := range linkFaults {
		if !slices.ContainsFunc(directions, kind.applies) {
			continue
		}
		p := &f.byKind[i]
		if p.pairs == nil {
			p.nodes, p.ports = map[string]bool{}, map[string]bool{}
		}
		p.pairs = append(p.pairs, a+" <-> "+b)
		p.nodes[a], p.nodes[b] = true, true
		for _, l := range directions {
			_, port, _ := net.SplitHostPort(l.Addr)
			p.ports[port] = true
		}
		return
	}
}

func (f *instanceFaults) report(w *review) {
	const namedPairs = 3
	for i, p := range f.byKind {
		if len(p.pairs) == 0 {
			continue
		}
		kind := linkFaults[i]
		named := p.pairs
		if more := len(named) - namedPairs; more > 0 {
			named = append(named[:namedPairs], fmt.Sprintf("%d more", more))
		}
		advice := fmt.Sprintf("Open port %s for %s between all instances, in both directions, in firewalls, network "+
			"policies and security groups. Instances probe each other. If they cannot, they may declare healthy ones "+
			"failed, and the fallback then decides.", list(slices.Sorted(maps.Keys(p.ports))), kind.open)
		if kind.open == "" {
			advice = "The network path silently drops packets above its MTU. Raise the MTU between the instances, or " +
				"lower cluster.packet_size (Config.PacketSize)."
		}
		w.problem(kind.check, slices.Sorted(maps.Keys(p.nodes)),
			fmt.Sprintf("%s between stateless nodes, for %d of the %s checked: %s.",
				kind.fault, len(p.pairs), plural(f.checked, "pair"), list(named)), advice)
	}
}
