package inspector

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/display"
)

// link returns the report of member from about member to, or nil.
func (w *review) link(from, to string) *link {
	if r := w.reports[from]; r != nil {
		if i := slices.IndexFunc(r.Links, func(l link) bool { return l.To == to }); i >= 0 {
			return &r.Links[i]
		}
	}
	return nil
}

// checkLinks checks the links that the members have examined.
func (w *review) checkLinks() {
	for _, from := range w.stateful() {
		for _, l := range w.reports[from].Links {
			if w.concernsLiveMember(&l) {
				w.checkLink(from, &l)
			}
		}
		if r := w.reports[from]; len(r.Tunnels) > 0 {
			w.note("tunnels", []string{from},
				fmt.Sprintf("%s uses TCP to reach %s, because UDP packets of %d bytes do not pass both ways.",
					from, display.List(r.Tunnels), r.PacketSize),
				"Counts stay exact, but UDP copes better with packet loss, and failovers are faster. "+
					"To use it, open the cluster port for UDP too, or lower cluster.packet_size if the MTU is small.")
		}
	}
}

// concernsLiveMember reports whether the failure of a link would be the network's. Gossip may list a dead member for
// some seconds more, and another process may have its name by now.
func (w *review) concernsLiveMember(l *link) bool {
	if there := w.reports[l.To]; there != nil {
		return l.Process == there.Process
	}
	return !w.gone(l.To)
}

// checkLink checks one direction between two members. A firewall may block only one direction.
func (w *review) checkLink(from string, l *link) {
	back := w.link(l.To, from)
	receivedThere := back != nil && back.Received > 0
	nothingArrives := !l.Reach.Packet && !receivedThere
	packetsBack := back != nil && back.Reach.Packet
	receivedHere := back != nil && l.Received > 0
	backWorks := packetsBack || receivedHere
	backMayWork := packetsBack || back == nil
	both := []string{from, l.To}
	slices.Sort(both)
	source, addr := w.addressOf(from, from), w.addressOf(l.To, l.Addr)
	open := fmt.Sprintf("Open TCP from %s to %s, and preferably UDP.", source, addr)
	switch {
	case nothingArrives && backWorks:
		w.problem("packets", both, fmt.Sprintf("No packet from %s arrives at %s; the other direction works.", from, l.To),
			open)
	case nothingArrives:
		w.problem("packets", both, fmt.Sprintf("%s gets no response from %s. Either direction may fail.", from, l.To), open)
	case l.Reach.Packet && !l.Reach.Full:
		w.problem("packets", both, fmt.Sprintf("Full UDP packets from %s do not arrive at %s, and TCP has not taken over.",
			from, l.To), "See the logs of both, or lower cluster.packet_size.")
	case l.Reach.Packet && !l.Reach.Stream:
		w.problem("streams", both, fmt.Sprintf("TCP from %s to %s is closed; UDP packets arrive.", from, l.To),
			fmt.Sprintf("Open TCP from %s to %s: joins and long messages need it.", source, addr))
	case l.Reach.Packet && l.Unresponsive > 0 && backMayWork:
		w.problem("unresponsive", both, fmt.Sprintf("%s has not responded to %s for %v, though packets pass both ways.",
			l.To, from, l.Unresponsive.Round(100*time.Millisecond)),
			fmt.Sprintf("If it persists, %s is overloaded or was paused: check its CPU usage, "+
				"its CPU limit and jatah_pauses_total.", l.To))
	}
}

// checkLateOwners reports each late owner once, however many members have found it late.
func (w *review) checkLateOwners() {
	foundBy := map[string][]string{}
	for _, name := range w.names() {
		for _, owner := range w.reports[name].LateOwners {
			foundBy[owner] = append(foundBy[owner], name)
		}
	}
	for _, owner := range slices.Sorted(maps.Keys(foundBy)) {
		w.problem("forwards", []string{owner},
			fmt.Sprintf("%s has answered late in the last minute, so the fallback has decided for its keys at %s.",
				owner, display.List(foundBy[owner])),
			fmt.Sprintf("Give %s more CPU, or add servers if it is one. Set mode hybrid on limits that wait, so that "+
				"fewer requests are forwarded. If the nodes are far apart, set cluster.profile (Config.Profile) to wan. "+
				"If only one node finds owners late, check that node's CPU first.", owner))
	}
}

// addressOf returns the address of a member, or otherwise if it did not respond.
func (w *review) addressOf(name, otherwise string) string {
	if r := w.reports[name]; r != nil && r.Addr != "" {
		return r.Addr
	}
	return otherwise
}
