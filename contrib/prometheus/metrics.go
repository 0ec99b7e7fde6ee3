// Package jatahprom shows the counters of a [jatah.Node] to Prometheus.
//
// # Guarantees
//
//   - Labels are fixed words or names of limits and members. They never come from a request, so the number of series
//     does not grow with the number of keys.
//   - Every series is there from the first scrape on, with 0, so that rates are right from the start.
//   - A scrape reads counters; it stops no decision. Counters count since the start of the node.
//   - Histograms are classic ones, and native ones too for scrapers that ask for them.
//
// docs/reference/metrics.md lists all metrics.
//
// # No guarantees
//
//   - The counters of one scrape were not read at one instant.
package jatahprom

import (
	"net/http"
	"runtime"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
)

// Handler serves the metrics of a node, the Go runtime, the process and any further collectors. version goes into
// jatah_build_info. The handler has its own registry. Put it into httpapi.Config.Metrics or your own mux. Handler
// panics if two collectors have the same metric.
func Handler(node *jatah.Node, version string, more ...prometheus.Collector) http.Handler {
	reg := prometheus.NewRegistry()
	build := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "jatah_build_info", Help: "Always 1; the labels say what is running.",
		ConstLabels: prometheus.Labels{"version": version, "goversion": runtime.Version()},
	}, func() float64 { return 1 })
	reg.MustRegister(NewCollector(node), build,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	reg.MustRegister(more...)
	// More concurrent scrapes than these point to a faulty scraper.
	return promhttp.HandlerFor(reg, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
}

// Collector reads node.Inspect().Stats() and node.Inspect().Info() at each scrape. Use [NewCollector]; it is
// safe for concurrent use and holds no counters itself.
type Collector struct {
	node    *jatah.Node
	desc    descs
	memory  memoryDescs
	redis   redisDescs
	members memberDescs
}

// descs are the metrics.
type descs struct {
	decisions, waited, dryRun, keys            *prometheus.Desc
	merged, permits                            *prometheus.Desc
	asks, resent, timedOut, inFlight, wait     *prometheus.Desc
	members, entries                           *prometheus.Desc
	evictions, overflows, debt, pauses, panics *prometheus.Desc
	handOffs, packets, bytes, dropped          *prometheus.Desc
	tick, state, lapses, undecided             *prometheus.Desc
	near, failures, ticks, rejoins, lookup     *prometheus.Desc
}

// NewCollector makes a collector for your own registry. A registry can hold the collector of only one node.
func NewCollector(node *jatah.Node) *Collector {
	def := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("jatah_"+name, help, labels, nil)
	}
	return &Collector{node: node, members: newMemberDescs(), memory: newMemoryDescs(),
		redis: newRedisDescs(), desc: descs{
			decisions: def("decisions_total", "Decisions, by result and source.", "limit", "result", "source"),
			waited:    def("decisions_waited_total", "Decisions that waited for another node.", "limit"),
			dryRun: def("dry_run_denied_total",
				"Requests that passed only because the limit is in dry run.", "limit"),
			keys: def("limit_keys", "Keys whose records this node owns.", "limit"),
			merged: def("logs_merged_total",
				"Sliding logs that were full, so that neighbouring entries were merged.", "limit"),
			permits:  def("permits", "Permits from this node that are held now.", "limit"),
			asks:     def("forwards_total", "Requests that waited for the owner of a key."),
			resent:   def("forwards_resent_total", "Retries of requests that no owner could decide."),
			timedOut: def("forwards_timed_out_total", "Requests to owners that were not answered in time."),
			inFlight: def("forwards_in_flight", "Requests to owners that wait for an answer now."),
			wait:     def("forward_seconds", "Time from a request to the owner's answer."),
			members:  def("members", "Nodes as this one sees them.", "state"),
			entries: def("table_entries", "Keys in memory: account (busy or in debt here), "+
				"active (busy here), ledger (records owned for the cluster), bucket (records of this node alone).",
				"kind"),
			evictions: def("evictions_total", "Records and backups that were dropped because their keys had refilled."),
			overflows: def("overflows_total", "Requests that were refused because the memory for keys was full."),
			debt:      def("debt_tokens_total", "Tokens that this node, as owner, counted after they were spent."),
			pauses:    def("pauses_total", "Times that this node noticed that it had been paused."),
			panics:    def("panics_total", "Panics that this node has survived. The log has their stacks."),
			lapses:    def("lease_lapses_total", "Times that this node's lease ran out."),
			undecided: def("unavailable_total",
				"Requests that were refused as undecided, because no owner could decide."),
			handOffs: def("handoffs_total", "Partitions that were handed over between nodes.", "result"),
			packets:  def("packets_total", "Packets between nodes.", "direction"),
			bytes:    def("packet_bytes_total", "Bytes in packets between nodes.", "direction"),
			dropped:  def("packets_dropped_total", "Packets that were not used.", "reason"),
			state:    def("state_writes_total", "Attempts to write the state file, by result.", "result"),
			tick:     def("tick_seconds", "How long the last sync took."),
			near:     def("near_limit_total", "Allowed requests that left less than 20 % of the burst.", "limit"),
			failures: def("forward_failures_total", "Requests that got no answer from the key's owner.", "reason"),
			ticks:    def("tick_duration_seconds", "How long syncs took."),
			rejoins:  def("rejoins_total", "Attempts to reach seeds and lost members.", "result"),
			lookup:   def("join_lookup_errors_total", "Names of seeds that could not be looked up."),
		}}
}

// Describe implements prometheus.Collector.
func (c *Collector) Describe(ch chan<- *prometheus.Desc) {
	d := &c.desc
	for _, desc := range []*prometheus.Desc{
		d.decisions, d.dryRun, d.keys, d.merged, d.permits, d.asks, d.resent, d.timedOut, d.inFlight, d.wait,
		d.members, d.entries,
		d.evictions, d.overflows, d.debt, d.pauses, d.handOffs, d.packets, d.bytes, d.dropped, d.state, d.tick,
		d.panics,
		d.near, d.failures, d.ticks, d.rejoins, d.lookup, d.lapses, d.undecided, d.waited,
	} {
		ch <- desc
	}
	c.members.describe(ch)
	c.memory.describe(ch)
	c.redis.describe(ch)
}

// Collect implements prometheus.Collector.
func (c *Collector) Collect(ch chan<- prometheus.Metric) {
	s := c.node.Inspect().Stats()
	d := &c.desc
	count := func(desc *prometheus.Desc, n uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(n), labels...)
	}
	gauge := func(desc *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, v, labels...)
	}
	for i := range s.Limits {
		l := &s.Limits[i]
		for src, n := range decisions(l) {
			count(d.decisions, n.allowed, l.Name, "allowed", jatah.Source(src).String())
			count(d.decisions, n.denied, l.Name, "denied", jatah.Source(src).String())
		}
		count(d.waited, l.Waited, l.Name)
		count(d.dryRun, l.DryRun, l.Name)
		count(d.near, l.NearLimit, l.Name)
		gauge(d.keys, float64(l.Keys), l.Name)
		count(d.merged, l.Merged, l.Name)
		gauge(d.permits, float64(l.Permits), l.Name)
	}
	count(d.asks, s.Forward.Sent)
	count(d.resent, s.Forward.Resent)
	count(d.timedOut, s.Forward.TimedOut)
	count(d.failures, s.Forward.TimedOut, "timeout")
	count(d.failures, s.Forward.Unresponsive, "unresponsive")
	count(d.failures, s.Forward.Canceled, "canceled")
	gauge(d.inFlight, float64(s.Forward.InFlight))
	ch <- histogram(d.wait, s.Forward.Latency)
	gauge(d.members, float64(s.Members), inspect.Alive)
	gauge(d.members, float64(s.MembersFailed), inspect.Failed)
	gauge(d.entries, float64(s.TrackedKeys), "account")
	gauge(d.entries, float64(s.HotKeys), "active")
	gauge(d.entries, float64(s.OwnedKeys), "ledger")
	gauge(d.entries, float64(s.LocalKeys), "bucket")
	count(d.evictions, s.Evictions)
	count(d.overflows, s.Overflows)
	count(d.debt, s.Debt)
	count(d.pauses, s.Pauses)
	count(d.panics, s.Panics)
	count(d.handOffs, s.HandoffsIn, "received")
	count(d.handOffs, s.HandoffsOut, "sent")
	count(d.handOffs, s.HandoffsLost, "lost")
	count(d.packets, s.PacketsIn, "in")
	count(d.packets, s.PacketsOut, "out")
	count(d.bytes, s.BytesIn, "in")
	count(d.bytes, s.BytesOut, "out")
	for reason, n := range s.Dropped { // The names of the reasons are fixed.
		count(d.dropped, n, reason)
	}
	count(d.state, s.StateWrites, "ok")
	count(d.state, s.StateFailures, "failed")
	gauge(d.tick, s.Tick.Seconds())
	ch <- histogram(d.ticks, s.Ticks)
	count(d.rejoins, s.Rejoins-min(s.Rejoins, s.RejoinErrors), "ok")
	count(d.rejoins, s.RejoinErrors, "failed")
	count(d.lookup, s.LookupErrors)
	count(d.lapses, s.LeaseLapses)
	count(d.undecided, s.Unavailable)
	c.members.collect(c.node.Inspect().Info(), gauge)
	c.memory.collect(ch, &s.Memory)
	c.redis.collect(ch, &s.Redis)
}

// results are the decisions of one source.
type results struct{ allowed, denied uint64 }

// decisions returns the counts of all sources, including zeros. rate() would miss the first decision of a series that
// appears only then.
func decisions(l *inspect.LimitStats) (by [jatah.SourceAllow + 1]results) {
	for _, n := range l.Decisions {
		switch {
		case int(n.Source) >= len(by):
		case n.Allowed:
			by[n.Source].allowed += n.Count
		default:
			by[n.Source].denied += n.Count
		}
	}
	return by
}
