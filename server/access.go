package server

import (
	"log/slog"
	"net"
	"net/netip"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/server/config"
)

// changeAccess applies new tokens in a reload. The tokens were read and checked before.
func changeAccess(api *httpapi.Handler, log *slog.Logger) part {
	return func(next config.Config) (func(), error) {
		return func() {
			api.SetAccess(next.Access())
			logWarnings(next, log)
		}, nil
	}
}

func logWarnings(cfg config.Config, log *slog.Logger) {
	for _, text := range Warnings(cfg) {
		log.Warn(text)
	}
}

// Warnings returns the risks of a valid configuration. A node logs them at its start and at each reload.
func Warnings(cfg config.Config) []string {
	all := slices.Clone(cfg.Warnings)
	if !beyondLoopback(cfg.HTTP) {
		return all
	}
	switch {
	case cfg.Tokens == nil && cfg.InsecureAdmin:
		all = append(all,
			"insecure_admin: whoever reaches "+cfg.HTTP+" may change limits, reset keys and forget members")
	case cfg.Tokens == nil && !cfg.Access().RequireCertificate:
		all = append(all, "no tokens_file: whoever reaches "+cfg.HTTP+
			" may take and read; admin calls are answered on this machine only")
	case cfg.Tokens != nil && cfg.TLS == nil:
		all = append(all, "tokens without tls: clients send their tokens to "+cfg.HTTP+" in the clear")
	}
	return all
}

// beyondLoopback says whether other machines may reach an address.
func beyondLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return true
	}
	if host == "localhost" {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return err != nil || !ip.Unmap().IsLoopback()
}

// accessMetrics show connections and calls that were refused.
type accessMetrics struct {
	pool *connections.Pool
	api  func() *httpapi.Handler

	open, bytes, maxBytes, accepted, refused, denied *prometheus.Desc
}

func newAccessMetrics(pool *connections.Pool, api func() *httpapi.Handler) *accessMetrics {
	def := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("jatah_http_"+name, help, labels, nil)
	}
	return &accessMetrics{pool: pool, api: api,
		open:     def("connections", "Connections of the HTTP API that are open now."),
		bytes:    def("connections_bytes", "Memory that the connections of all ports hold now."),
		maxBytes: def("connections_max_bytes", "The bound on that memory."),
		accepted: def("connections_accepted_total", "Connections that were accepted."),
		refused: def("connections_rejected_total",
			"Connections that were closed at a bound: on all connections, on one address, or on their memory.",
			"bound"),
		denied: def("calls_rejected_total",
			"Rejected calls, by reason: no token (missing), wrong token (unknown), wrong role or limit (forbidden), "+
				"remote admin call without tokens_file (not_local), sent by a page of another site (cross_site).",
			"reason"),
	}
}

// Describe implements prometheus.Collector.
func (m *accessMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.open, m.bytes, m.maxBytes, m.accepted, m.refused, m.denied} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m *accessMetrics) Collect(ch chan<- prometheus.Metric) {
	count := func(desc *prometheus.Desc, n uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(n), labels...)
	}
	c := m.pool.Stats()
	a := m.api().AccessStats()
	ch <- prometheus.MustNewConstMetric(m.open, prometheus.GaugeValue, float64(c.Open))
	ch <- prometheus.MustNewConstMetric(m.bytes, prometheus.GaugeValue, float64(c.Bytes))
	ch <- prometheus.MustNewConstMetric(m.maxBytes, prometheus.GaugeValue, float64(c.MaxBytes))
	count(m.accepted, c.Accepted)
	count(m.refused, c.EvictedForCount, "all")
	count(m.refused, c.EvictedForMemory, "memory")
	count(m.refused, c.RefusedByAddress, "address")
	for reason, n := range map[string]uint64{
		"missing": a.Missing, "unknown": a.Unknown, "forbidden": a.Forbidden, "not_local": a.NotLocal,
		"cross_site": a.CrossSite,
	} {
		count(m.denied, n, reason)
	}
}
