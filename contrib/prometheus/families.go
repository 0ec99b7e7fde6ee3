package jatahprom

import (
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/jatah-io/jatah/contrib/metrics"
)

// family converts a metric. The result points into m, so that a series needs few allocations.
func family(m *metrics.Metric) *dto.MetricFamily {
	kind := dto.MetricType_GAUGE
	if m.Kind == metrics.Counter {
		kind = dto.MetricType_COUNTER
	}
	f := &dto.MetricFamily{Name: new("jatah_" + m.Prometheus), Help: &m.Help, Type: &kind}
	for i := range m.Samples {
		sample, out := &m.Samples[i], &dto.Metric{Label: make([]*dto.LabelPair, len(m.Labels))}
		for j := range m.Labels {
			out.Label[j] = &dto.LabelPair{Name: &m.Labels[j], Value: &sample.Labels[j]}
		}
		if m.Kind == metrics.Counter {
			out.Counter = &dto.Counter{Value: &sample.Value}
		} else {
			out.Gauge = &dto.Gauge{Value: &sample.Value}
		}
		f.Metric = append(f.Metric, out)
	}
	return f
}

// series is one element of a family, in the form that a registry collects.
type series struct {
	desc   *prometheus.Desc
	metric *dto.Metric
}

func (s series) Desc() *prometheus.Desc { return s.desc }

func (s series) Write(m *dto.Metric) error {
	m.Label, m.Counter, m.Gauge = s.metric.Label, s.metric.Counter, s.metric.Gauge
	return nil
}

// shortcut gathers a registry, and passes the counters and gauges of a node around it. A registry checks and sorts each
// series, which is over half of a scrape of many limits, and these series are unique by construction.
type shortcut struct {
	*Collector // describes all metrics, so the registry still rejects another collector that has one of them
	registry   *prometheus.Registry
}

func (s shortcut) Collect(ch chan<- prometheus.Metric) { s.collectHistograms(ch) }

func (s shortcut) Gather() ([]*dto.MetricFamily, error) {
	families, err := s.registry.Gather()
	for _, m := range metricsOf(s.node) {
		if len(m.Samples) > 0 {
			families = append(families, family(&m))
		}
	}
	slices.SortFunc(families, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
	return families, err
}
