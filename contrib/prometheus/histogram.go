package jatahprom

import (
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/jatah-io/jatah/inspect"
)

// fineSchema is the schema of native histograms that matches the buckets of inspect.Histogram.Fine.
const fineSchema = 3

// dualHistogram is a histogram with classic and native buckets. Only scrapers that ask for protobuf get the native
// ones.
type dualHistogram struct{ classic, native prometheus.Metric }

func (b dualHistogram) Desc() *prometheus.Desc { return b.classic.Desc() }

// Write puts both forms into one message, as client_golang's own histograms do.
func (b dualHistogram) Write(m *dto.Metric) error {
	var classic dto.Metric
	if err := b.classic.Write(&classic); err != nil {
		return err
	}
	if err := b.native.Write(m); err != nil {
		return err
	}
	m.Histogram.Bucket = classic.Histogram.Bucket
	m.Histogram.CreatedTimestamp = nil // No other metric of ours has this field.
	return nil
}

// histogram converts plain counts into Prometheus' cumulative counts.
func histogram(desc *prometheus.Desc, h inspect.Histogram) prometheus.Metric {
	cumulative := make(map[float64]uint64, len(h.Bounds))
	var sum uint64
	for i, bound := range h.Bounds {
		sum += h.Counts[i]
		cumulative[bound.Seconds()] = sum
	}
	classic := prometheus.MustNewConstHistogram(desc, h.Count, h.Sum.Seconds(), cumulative)
	if len(h.Fine) == 0 {
		return classic
	}
	fine := map[int]int64{}
	count := h.Fine[0]
	for i, n := range h.Fine[1:] {
		if n > 0 {
			fine[h.FineFirst+1+i] = int64(n)
			count += n
		}
	}
	zero := math.Exp2(float64(h.FineFirst) / (1 << fineSchema))
	native := prometheus.MustNewConstNativeHistogram(desc, count, h.Sum.Seconds(), fine, nil, h.Fine[0],
		fineSchema, zero, time.Time{})
	return dualHistogram{classic, native}
}
