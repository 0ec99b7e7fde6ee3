package server

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// reloadCounters are the metrics of reloads. The first configuration counts as successful, but not as a reload. They
// are safe for concurrent use.
type reloadCounters struct {
	mu               sync.Mutex
	applied, refused uint64
	successful       bool      // the result of the last reload
	at               time.Time // the time of the last success

	reloads, last, when *prometheus.Desc
}

func newReloadCounters(started time.Time) *reloadCounters {
	return &reloadCounters{successful: true, at: started,
		reloads: prometheus.NewDesc("jatah_config_reloads_total",
			"Reloads of the configuration, by result.", []string{"result"}, nil),
		last: prometheus.NewDesc("jatah_config_last_reload_successful",
			"1: the last configuration was applied. 0: it was rejected, and the previous one stays in force.",
			nil, nil),
		when: prometheus.NewDesc("jatah_config_last_reload_success_timestamp_seconds",
			"When the configuration that is in force was read, in Unix time.", nil, nil),
	}
}

func (c *reloadCounters) record(now time.Time, successful bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.successful = successful
	if !successful {
		c.refused++
		return
	}
	c.applied++
	c.at = now
}

// Describe implements prometheus.Collector.
func (c *reloadCounters) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.reloads
	ch <- c.last
	ch <- c.when
}

// Collect implements prometheus.Collector.
func (c *reloadCounters) Collect(ch chan<- prometheus.Metric) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ch <- prometheus.MustNewConstMetric(c.reloads, prometheus.CounterValue, float64(c.applied), "applied")
	ch <- prometheus.MustNewConstMetric(c.reloads, prometheus.CounterValue, float64(c.refused), "rejected")
	last := 0.0
	if c.successful {
		last = 1
	}
	ch <- prometheus.MustNewConstMetric(c.last, prometheus.GaugeValue, last)
	ch <- prometheus.MustNewConstMetric(c.when, prometheus.GaugeValue, float64(c.at.UnixNano())/1e9)
}
