package jatahprom

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/jatah-io/jatah/inspect"
)

// memoryDescs are the metrics of the memory for keys.
type memoryDescs struct {
	used, limit, keys, keyLimit, overflowed, full *prometheus.Desc
}

func newMemoryDescs() memoryDescs {
	def := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("jatah_"+name, help, labels, nil)
	}
	return memoryDescs{
		used:     def("memory_bytes", "Memory used for keys, by purpose. The whole process uses more.", "part"),
		limit:    def("memory_limit_bytes", "Bound on the memory of keys, max_memory; 0: none."),
		keys:     def("keys", "Keys whose records this node owns. Backups are not counted."),
		keyLimit: def("keys_limit", "Bound on owned keys, max_keys; 0: none."),
		overflowed: def("overflow_decisions_total",
			"Requests for a new key while the memory for keys was full.", "policy"),
		full: def("memory_full", "1: the memory for keys was too full for a new key in the last seconds."),
	}
}

func (d *memoryDescs) describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{d.used, d.limit, d.keys, d.keyLimit, d.overflowed, d.full} {
		ch <- desc
	}
}

func (d *memoryDescs) collect(ch chan<- prometheus.Metric, m *inspect.MemoryStats) {
	gauge := func(desc *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, v, labels...)
	}
	for part, n := range m.Parts { // The names of the parts are fixed.
		gauge(d.used, float64(n), part)
	}
	gauge(d.limit, float64(m.Limit))
	gauge(d.keys, float64(m.Keys))
	gauge(d.keyLimit, float64(m.MaxKeys))
	gauge(d.full, oneIf(m.Full))
	for policy, n := range m.Overflowed {
		ch <- prometheus.MustNewConstMetric(d.overflowed, prometheus.CounterValue, float64(n),
			[...]string{"deny", "allow"}[policy])
	}
}
