package jatahprom

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/jatah-io/jatah/inspect"
)

// redisDescs are the metrics of the Redis port.
type redisDescs struct {
	open, accepted, commands, errors, keys *prometheus.Desc
}

func newRedisDescs() redisDescs {
	def := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("jatah_redis_"+name, help, labels, nil)
	}
	return redisDescs{
		open:     def("connections", "Open connections of the Redis port."),
		accepted: def("connections_accepted_total", "Connections that the Redis port has accepted."),
		commands: def("commands_total", "Commands that clients have sent to the Redis port."),
		errors:   def("errors_total", "Error replies of the Redis port, by their code.", "code"),
		keys:     def("keys", "Values of the Redis port that this node owns."),
	}
}

func (d *redisDescs) describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{d.open, d.accepted, d.commands, d.errors, d.keys} {
		ch <- desc
	}
}

func (d *redisDescs) collect(ch chan<- prometheus.Metric, s *inspect.RedisStats) {
	if !s.Serving {
		return
	}
	ch <- prometheus.MustNewConstMetric(d.open, prometheus.GaugeValue, float64(s.Connections))
	ch <- prometheus.MustNewConstMetric(d.keys, prometheus.GaugeValue, float64(s.Keys))
	ch <- prometheus.MustNewConstMetric(d.accepted, prometheus.CounterValue, float64(s.Accepted))
	ch <- prometheus.MustNewConstMetric(d.commands, prometheus.CounterValue, float64(s.Commands))
	for code, n := range s.Errors {
		ch <- prometheus.MustNewConstMetric(d.errors, prometheus.CounterValue, float64(n), code)
	}
}
