package jatahprom

import (
	"strconv"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/jatah-io/jatah/inspect"
)

// memberDescs are the metrics of node.Inspect().Info(): the members, their table, the coordinator and the lease.
type memberDescs struct {
	ready, counted, outside, silent, left *prometheus.Desc
	table, coordinator, known, leased     *prometheus.Desc
	partitions, owned, handing, age       *prometheus.Desc
	underReplicated                       *prometheus.Desc
}

func newMemberDescs() memberDescs {
	def := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("jatah_"+name, help, labels, nil)
	}
	return memberDescs{
		ready:       def("ready", "1: the node is ready. 0: it is joining or leaving. The same as /readyz."),
		counted:     def("members_counted", "Members in the member table."),
		outside:     def("members_outside_view", "Members that are alive and not in the member table."),
		silent:      def("members_unresponsive", "Members that have not answered this node for three sync intervals."),
		left:        def("members_left", "Members that left gracefully and are still remembered."),
		table:       def("membership_epoch", "Version of this node's member table; 0: it has none, or runs alone."),
		coordinator: def("leader", "1: this node is the coordinator, which gives the leases."),
		known:       def("leader_known", "1: this node knows who the coordinator is."),
		leased:      def("leased", "1: this node has a lease, so it decides for the keys that it owns."),
		partitions:  def("partitions", "Partitions of the keys."),
		owned:       def("partitions_owned", "Partitions whose keys this node owns."),
		handing:     def("handoffs_in_flight", "Partitions that this node is handing over."),
		age:         def("member_answer_age_seconds", "Time since a member last answered this node.", "member"),
		underReplicated: def("partitions_under_replicated",
			"Partitions that this node owns and whose backup is incomplete or does not answer."),
	}
}

func (d *memberDescs) describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{
		d.ready, d.counted, d.outside, d.silent, d.left, d.table, d.coordinator, d.known, d.leased,
		d.partitions, d.owned, d.handing, d.age, d.underReplicated,
	} {
		ch <- desc
	}
}

func (d *memberDescs) collect(i inspect.Info, gauge func(desc *prometheus.Desc, v float64, labels ...string)) {
	var outside, silent, left, owned float64
	for _, m := range i.Members {
		outside += oneIf(m.State == inspect.Alive && !m.InView)
		silent += oneIf(m.Unresponsive)
		switch {
		case m.Self:
			owned = float64(m.Partitions)
		case m.State == inspect.Left:
			left++
		case m.State == inspect.Alive:
			gauge(d.age, m.SinceContact.Seconds(), labelOf(m.Name))
		}
	}
	gauge(d.ready, oneIf(i.Ready))
	gauge(d.counted, float64(i.K))
	gauge(d.outside, outside)
	gauge(d.silent, silent)
	gauge(d.left, left)
	gauge(d.table, float64(i.Epoch))
	gauge(d.coordinator, oneIf(i.Leader == i.Node))
	gauge(d.known, oneIf(i.Leader != ""))
	gauge(d.leased, oneIf(i.Lease > 0))
	gauge(d.partitions, float64(i.Partitions))
	gauge(d.owned, owned)
	gauge(d.handing, float64(i.Handoffs))
	gauge(d.underReplicated, float64(i.UnderReplicated))
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// labelOf turns a member's name into a label value. Labels must be valid UTF-8, but names need not be.
func labelOf(name string) string {
	if utf8.ValidString(name) {
		return name
	}
	return strconv.QuoteToASCII(name)
}
