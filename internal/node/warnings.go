package node

import (
	"fmt"
	"strings"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/cidr"
	"github.com/jatah-io/jatah/internal/spec"
)

// Warnings describes the settings that are valid but have no effect. A node logs them when it starts.
func (c Config) Warnings() (all []string) {
	var unused []string
	for _, field := range []struct {
		name string
		set  bool
	}{{"Advertise", c.Advertise != ""}, {"Secret", len(c.Secrets()) > 0}, {"Expect", c.Expect > 1}} {
		if field.set && c.alone() {
			unused = append(unused, field.name)
		}
	}
	if unused != nil {
		all = append(all, "without Bind or Servers, this node runs alone and admits the whole limit by itself: "+
			"set Servers, or Bind and Join, or remove "+strings.Join(unused, " and "))
	}
	const onServers = " has no effect on a stateless node, which never starts a cluster: set it on the servers"
	if c.stateless() && c.Expect != 0 {
		all = append(all, "Expect"+onServers)
	}
	if c.stateless() && c.Grace != 0 {
		all = append(all, "Grace"+onServers)
	}
	if c.StateInterval != 0 && c.StateDir == "" {
		all = append(all, "StateInterval has no effect, because nothing is saved: set StateDir")
	}
	if c.Insecure && len(c.Secrets()) > 0 {
		all = append(all, "insecure has no effect, because the cluster has a secret: remove it")
	}
	return all
}

// LimitWarnings describes the fields of a valid limit that have no effect. A node logs them when it defines the limit.
// They are not errors, because a later override or a change of the mode can give them one.
func LimitWarnings(l spec.Spec) (all []string) {
	if l.Mode == spec.Hybrid && !hasAllowances(&l) {
		all = append(all, fmt.Sprintf("mode hybrid has no effect on the limit %q, which gets no allowances: "+
			"remove the mode, or see \"Keep decisions local\" in the topology guide", l.Name))
	}
	if len(l.Costs) > 0 && l.Algorithm == spec.Concurrency {
		all = append(all, fmt.Sprintf("costs have no effect on the limit %q, "+
			"where each request holds one permit: remove them", l.Name))
	}
	return append(all, networkWarnings(l.Name, l.Overrides)...)
}

// networkWarnings describes the first override whose network is smaller than the usual key of an IPv6 client.
func networkWarnings(limit string, overrides []spec.Override) []string {
	for _, o := range overrides {
		if network, ok := cidr.Network(o.Key); ok && network.Bits() > 64 {
			return []string{fmt.Sprintf("the network %s covers no key of the limit %q if IPv6 clients count by their "+
				"/64, as they do by default: name a prefix of at most 64 bits", network, limit)}
		}
	}
	return nil
}

func hasAllowances(l *spec.Spec) bool {
	for variant := range spec.Variants(l) {
		if _, eligible := hybrid.Allowance(variant, 0); eligible {
			return true
		}
	}
	return false
}
