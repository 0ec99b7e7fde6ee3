package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/jatah-io/jatah/internal/lib/connections"
)

// connectionMetrics exports the connections of the pool.
func connectionMetrics(pool *connections.Pool) prometheus.Collector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("jatah_http_"+name, help, labels, nil)
	}
	open := desc("connections", "Open connections on all ports.")
	bytes := desc("connections_bytes", "Memory used by connections on all ports.")
	maxBytes := desc("connections_max_bytes", "Maximum memory for connections.")
	accepted := desc("connections_accepted_total", "Connections that were accepted.")
	closed := desc("connections_rejected_total",
		"Connections closed at the connection limit or the connection memory limit.", "bound")

	return prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) {
		count := func(desc *prometheus.Desc, n uint64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(n), labels...)
		}
		c := pool.Stats()
		ch <- prometheus.MustNewConstMetric(open, prometheus.GaugeValue, float64(c.Open))
		ch <- prometheus.MustNewConstMetric(bytes, prometheus.GaugeValue, float64(c.Bytes))
		ch <- prometheus.MustNewConstMetric(maxBytes, prometheus.GaugeValue, float64(c.MaxBytes))
		count(accepted, c.Accepted)
		count(closed, c.EvictedForCount, "all")
		count(closed, c.EvictedForMemory, "memory")
	})
}
