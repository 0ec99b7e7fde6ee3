package jatahotel

import (
	"context"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/contrib/metrics"
)

// scope names this package to providers.
const scope = "github.com/jatah-io/jatah/contrib/otel"

// Metrics registers instruments that read the node's counters whenever the provider collects. A nil provider means the
// global one. Call Unregister when you close the node. Use one provider for each node, because only the provider's
// resource tells nodes apart.
func Metrics(node *jatah.Node, provider metric.MeterProvider) (metric.Registration, error) {
	if provider == nil {
		provider = otel.GetMeterProvider()
	}
	meter := provider.Meter(scope)
	all := metrics.Of(node)
	instruments := make([]metric.Observable, len(all)) // nil for a metric that is only for Prometheus
	var registered []metric.Observable
	for i, m := range all {
		if m.OTel == "" {
			continue
		}
		instrument, err := newInstrument(meter, &m)
		if err != nil {
			return nil, err
		}
		instruments[i] = instrument
		registered = append(registered, instrument)
	}
	return meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		for i, m := range metrics.Of(node) {
			if instruments[i] != nil {
				observe(o, instruments[i], m.Series)
			}
		}
		return nil
	}, registered...)
}

func newInstrument(meter metric.Meter, m *metrics.Metric) (metric.Observable, error) {
	name, unit, help := "jatah."+m.OTel, metric.WithUnit(m.Unit), metric.WithDescription(m.Help)
	switch {
	case m.Kind == metrics.Gauge:
		return meter.Float64ObservableGauge(name, unit, help)
	case m.Kind == metrics.UpDownCounter:
		return meter.Int64ObservableUpDownCounter(name, unit, help)
	case m.Unit == "s":
		return meter.Float64ObservableCounter(name, unit, help)
	}
	return meter.Int64ObservableCounter(name, unit, help)
}

func observe(o metric.Observer, instrument metric.Observable, series metrics.Series) {
	for _, sample := range series.Samples {
		attributes := make([]attribute.KeyValue, len(series.Labels))
		for i, label := range series.Labels {
			attributes[i] = attribute.String("jatah."+label, sample.Labels[i])
		}
		switch instrument := instrument.(type) {
		case metric.Int64Observable:
			o.ObserveInt64(instrument, int64(sample.Value), metric.WithAttributes(attributes...))
		case metric.Float64Observable:
			o.ObserveFloat64(instrument, sample.Value, metric.WithAttributes(attributes...))
		}
	}
}
