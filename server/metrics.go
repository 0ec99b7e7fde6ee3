package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/connections"
)

// accessMetrics exports the connections of the pool, and the calls that the API has rejected.
func accessMetrics(pool *connections.Pool, stats func() httpapi.AccessStats) prometheus.Collector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("jatah_http_"+name, help, labels, nil)
	}
	open := desc("connections", "Connections of all ports that are open now.")
	bytes := desc("connections_bytes", "Memory that the connections of all ports hold now.")
	maxBytes := desc("connections_max_bytes", "The bound on that memory.")
	accepted := desc("connections_accepted_total", "Connections that were accepted.")
	closed := desc("connections_rejected_total",
		"Connections that were closed at a bound: on the number of all connections, or on their memory.", "bound")
	rejected := desc("calls_rejected_total",
		"Rejected calls, by reason: no token (missing), wrong token (unknown), wrong role or limit (forbidden), "+
			"remote admin call without tokens_file (not_local), sent by a page of another site (cross_site).",
		"reason")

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
		a := stats()
		count(rejected, a.Missing, "missing")
		count(rejected, a.Unknown, "unknown")
		count(rejected, a.Forbidden, "forbidden")
		count(rejected, a.NotLocal, "not_local")
		count(rejected, a.CrossSite, "cross_site")
	})
}

// reloadMetrics track configuration reloads. The initial configuration counts as successful, but not as a reload.
type reloadMetrics struct {
	applied, rejected       prometheus.Counter
	successful, successTime prometheus.Gauge
}

func newReloadMetrics() reloadMetrics {
	reloads := func(result string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{
			Name:        "jatah_config_reloads_total",
			Help:        "Reloads of the configuration, by result.",
			ConstLabels: prometheus.Labels{"result": result},
		})
	}
	m := reloadMetrics{
		applied:  reloads("applied"),
		rejected: reloads("rejected"),
		successful: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "jatah_config_last_reload_successful",
			Help: "1: the last configuration was applied. 0: it was rejected, and the previous one stays in force.",
		}),
		successTime: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "jatah_config_last_reload_success_timestamp_seconds",
			Help: "When the configuration that is in force was read, in Unix time.",
		}),
	}
	m.successful.Set(1)
	m.successTime.SetToCurrentTime()
	return m
}

func (m reloadMetrics) record(err error) {
	if err != nil {
		m.rejected.Inc()
		m.successful.Set(0)
		return
	}
	m.applied.Inc()
	m.successful.Set(1)
	m.successTime.SetToCurrentTime()
}
