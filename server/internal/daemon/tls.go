package daemon

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/server/internal/config"
)

const (
	// soon is how long before a certificate's expiry the warnings begin.
	soon = 14 * 24 * time.Hour
	// reminder is the time between two warnings.
	reminder = 24 * time.Hour
)

// certificates holds the current TLS settings of the API. It is safe for concurrent use.
type certificates struct {
	log *slog.Logger
	now atomic.Pointer[config.TLS]

	expiry *prometheus.GaugeVec
}

func newCertificates(t *config.TLS, log *slog.Logger) *certificates {
	c := &certificates{log: log, expiry: prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "jatah_tls_certificate_expiry_timestamp_seconds",
		Help: "Expiry of the HTTP API's certificate and of the earliest client CA, in Unix time.",
	}, []string{"certificate"})}
	c.set(t)
	return c
}

func (c *certificates) set(t *config.TLS) {
	c.now.Store(t)
	c.expiry.DeleteLabelValues("client_ca") // the new settings may have none
	for what, until := range c.expiries() {
		c.expiry.WithLabelValues(what).Set(float64(until.Unix()))
	}
	c.remind(time.Now())
}

// config returns a configuration that gives each new connection the current settings. It returns nil if c is nil.
func (c *certificates) config() *tls.Config {
	if c == nil {
		return nil
	}
	current := func(*tls.ClientHelloInfo) (*tls.Config, error) {
		t := c.now.Load()
		return &tls.Config{
			Certificates: []tls.Certificate{t.Certificate},
			MinVersion:   tls.VersionTLS12,
			ClientAuth:   t.ClientAuth, ClientCAs: t.ClientCAs,
			NextProtos: []string{"h2", "http/1.1"},
			// A resumed session shows no certificate, so it would outlive the removal of its authority.
			SessionTicketsDisabled: t.ClientCAs != nil,
		}, nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: current}
}

// reload switches to the settings in next if they differ. Established connections are not affected.
func (c *certificates) reload(next *config.TLS) {
	if next == nil || next.Same(c.now.Load()) {
		return
	}
	c.set(next)
	c.log.Info("the certificate of the HTTP API was replaced", "until", next.Certificate.Leaf.NotAfter,
		"serial", next.Certificate.Leaf.SerialNumber)
}

// expiries returns the expiry times of the server's certificate and of the client authorities.
func (c *certificates) expiries() map[string]time.Time {
	t := c.now.Load()
	all := map[string]time.Time{"server": t.Certificate.Leaf.NotAfter}
	if !t.ClientCAsUntil.IsZero() {
		all["client_ca"] = t.ClientCAsUntil
	}
	return all
}

// remind logs the certificates that expire soon.
func (c *certificates) remind(now time.Time) {
	for what, until := range c.expiries() {
		switch left := until.Sub(now); {
		case left <= 0:
			c.log.Error("a certificate has expired, so clients reject it: replace the file, and the node reloads it",
				"certificate", what, "expired", until)
		case left < soon:
			c.log.Warn("a certificate expires soon: replace the file, and the node reloads it",
				"certificate", what, "expires", until, "left", left.Round(time.Hour).String())
		}
	}
}

// run reminds each day until ctx ends.
func (c *certificates) run(ctx context.Context) {
	for chans.Sleep(ctx.Done(), reminder) {
		c.remind(time.Now())
	}
}

// findings tells the doctor which certificates of a node have expired, or will soon. c may be nil.
func (c *certificates) findings(node string, now time.Time) (all []inspect.Finding) {
	if c == nil {
		return nil
	}
	expiries := c.expiries()
	for _, what := range slices.Sorted(maps.Keys(expiries)) {
		if until := expiries[what]; until.Sub(now) < soon {
			all = append(all, inspect.Finding{Check: "tls", Note: until.After(now),
				Problem: fmt.Sprintf("The %s certificate of %s is valid only until %s.", what, node,
					until.UTC().Format(time.RFC3339)),
				Advice: "Replace the file, and the node reloads it."})
		}
	}
	return all
}
