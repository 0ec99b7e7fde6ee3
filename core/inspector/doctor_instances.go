package inspector

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/jatah-io/jatah/internal/display"
)

// joinTimeout is how long an instance may take to get its first lease, or to connect to a new server.
const joinTimeout = 3 * time.Second

// settled reports whether a member has run for at least joinTimeout.
func (c *healthReport) settled() bool {
	return c.Membership != nil && c.Membership.Uptime >= joinTimeout
}

// useServerSettings makes the checks judge instances by the settings of a server, because they need not set any.
func (w *review) useServerSettings() {
	servers := w.stateful()
	if len(servers) == 0 {
		return
	}
	server := w.reports[servers[0]]
	for name, r := range w.reports {
		if !r.IsInstance || r.Membership == nil || server.Membership == nil {
			continue
		}
		r.Membership.WAN, r.Membership.Tick = server.Membership.WAN, server.Membership.Tick
		if name == w.self {
			w.expect, _ = strconv.Atoi(server.Settings["cluster.expect"]) // 0 turns the check off
		}
	}
}

// checkInstances looks for instances that are on their own.
func (w *review) checkInstances() {
	alone := slices.DeleteFunc(w.names(), func(name string) bool {
		r := w.reports[name]
		return !r.IsInstance || !r.settled() || r.Membership.Leased
	})
	if len(alone) > 0 {
		w.problem("instances", alone,
			fmt.Sprintf("No leader responds to %s: %s. Such a node is on its own, and the fallback decides.",
				display.Plural(len(alone), "instance"), display.List(alone)),
			"Start the servers, list them in cluster.servers (Config.Servers), and open TCP to their cluster port.")
	}
}

// checkConnections looks for instances without a stream to a server. They usually share the cause, so there is
// one finding for each server.
func (w *review) checkConnections() {
	unconnected := map[string][]string{} // by server
	for _, name := range w.names() {
		if r := w.reports[name]; r.settled() {
			for _, server := range r.Unconnected {
				unconnected[server] = append(unconnected[server], name)
			}
		}
	}
	for _, server := range slices.Sorted(maps.Keys(unconnected)) {
		if names := unconnected[server]; w.isUp(server) {
			w.problem("connections", names,
				fmt.Sprintf("%s has no connection from %s: %s. There, the fallback may decide for its keys.",
					server, display.Plural(len(names), "instance"), display.List(names)),
				fmt.Sprintf("Their logs say why they cannot connect. Check that cluster.servers (Config.Servers) leads to "+
					"%s, that TCP is open to its cluster port, and that it accepts their secret.", server))
		}
	}
}

// adoptedDigest returns the digest of a limit, if all servers have adopted the same definition of it.
func (w *review) adoptedDigest(limit string) (digest string, ok bool) {
	for _, name := range w.stateful() {
		r := w.reports[name]
		differs := ok && r.Limits[limit] != digest
		if !r.Adopted[limit] || differs {
			return "", false
		}
		digest, ok = r.Limits[limit], true
	}
	return digest, ok
}

// checkOutvoted looks among the nodes that have a limit for instances whose definition is not the adopted one.
func (w *review) checkOutvoted(limit, adopted string, nodes []string, groups [][]string) {
	outvoted := slices.DeleteFunc(slices.Clone(nodes), func(name string) bool {
		return w.reports[name].Limits[limit] == adopted
	})
	if len(outvoted) > 0 {
		// This explains their waits, for which checkWaits would blame the limit's settings.
		w.waits = slices.DeleteFunc(w.waits, func(r waitReport) bool { return r.Limit == limit })
		w.limitsDiffer(limit, outvoted, groups,
			fmt.Sprintf("The servers have adopted the limit %s (%s) from the instances' code, but it is defined "+
				"differently on %s: %s. Except in split mode, requests there wait for a server, which enforces its "+
				"definition until most instances have another.", limit, w.reports[w.stateful()[0]].Quotas[limit],
				display.Plural(len(outvoted), "instance"), display.List(outvoted)),
			"Update those instances, or rename their limit if they belong to another service.")
	}
}

// isUp reports whether a server runs and has not just started. If it has not responded, this node may be the one that
// cannot reach it, so the probes of the other servers decide.
func (w *review) isUp(server string) bool {
	if r := w.reports[server]; r != nil {
		return r.settled()
	}
	return slices.ContainsFunc(w.stateful(), func(from string) bool {
		l := w.link(from, server)
		return l != nil && l.Reach.Packet
	})
}
