package jatahprom

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/jatah-io/jatah/middleware"
)

// EdgeCollector exports the counters of a [middleware.RuleSet]. Make it with [NewEdgeCollector].
// It is safe for concurrent use.
type EdgeCollector struct {
	current                              func() *middleware.RuleSet
	requests, events, candidates, missed *prometheus.Desc
}

// NewEdgeCollector makes a collector that calls current at each scrape. If current returns nil, there are no series.
// The labels are names of rules and limits. After a reload of the rules, the counters of rules continue, and the
// counters of candidates restart.
func NewEdgeCollector(current func() *middleware.RuleSet) *EdgeCollector {
	def := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("jatah_edge_"+name, help, labels, nil)
	}
	return &EdgeCollector{
		current:  current,
		requests: def("requests_total", "Requests that a rule of the edge decided.", "rule", "result"),
		events: def("events_total",
			"Special outcomes of these requests, such as would_deny in a dry run.", "rule", "event"),
		candidates: def("candidate_requests_total",
			"What a candidate limit would have decided.", "rule", "candidate", "result"),
		missed: def("candidate_missed_total", "Requests that were not measured.", "rule", "candidate"),
	}
}

// Describe implements prometheus.Collector.
func (c *EdgeCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.requests, c.events, c.candidates, c.missed} {
		ch <- d
	}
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
			"soft": r.Soft, "banned": r.Banned, "dropped": r.Dropped,
		} {
			count(c.events, n, r.Rule, event)
		}
	}
	sums := map[[2]string]middleware.CandidateReport{} // a rule may measure a candidate beside several limits
	for _, r := range e.Candidates() {
		name := [2]string{r.Rule, r.Candidate}
		sum := sums[name]
		sum.Requests += r.Requests
		sum.Denied += r.Denied
		sum.Missed += r.Missed
		sums[name] = sum
	}
	for name, r := range sums {
		count(c.candidates, r.Requests-min(r.Denied, r.Requests), name[0], name[1], "admitted")
		count(c.candidates, r.Denied, name[0], name[1], "denied")
		count(c.missed, r.Missed, name[0], name[1])
	}
}
