package jatahprom

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/jatah-io/jatah/middleware"
)

// EdgeCollector exports the counters of a [middleware.RuleSet]. Make it with [NewEdgeCollector].
// It is safe for concurrent use.
type EdgeCollector struct {
	current          func() *middleware.RuleSet
	requests, events *prometheus.Desc
}

// NewEdgeCollector makes a collector that calls current at each scrape. If current returns nil, there are no series.
// The labels are the names of rules. A rule's counters continue after a reload.
func NewEdgeCollector(current func() *middleware.RuleSet) *EdgeCollector {
	def := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("jatah_edge_"+name, help, labels, nil)
	}
	return &EdgeCollector{
		current:  current,
		requests: def("requests_total", "Requests that a rule of the edge decided.", "rule", "result"),
		events: def("events_total",
			"Special outcomes of these requests, such as would_deny in a dry run.", "rule", "event"),
	}
}

// Describe implements prometheus.Collector.
func (c *EdgeCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.requests
	ch <- c.events
}

// Collect implements prometheus.Collector.
func (c *EdgeCollector) Collect(ch chan<- prometheus.Metric) {
	e := c.current()
	if e == nil {
		return
	}
	count := func(desc *prometheus.Desc, n uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(n), labels...)
	}
	for _, r := range e.Stats() {
		count(c.requests, r.Admitted, r.Rule, "admitted")
		count(c.requests, r.Denied, r.Rule, "denied")
		for event, n := range map[string]uint64{
			"would_deny": r.WouldDeny, "unavailable": r.Unavailable, "bad_request": r.BadRequests,
			"soft": r.Soft, "banned": r.Banned,
		} {
			count(c.events, n, r.Rule, event)
		}
	}
}
