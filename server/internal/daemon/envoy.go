package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/server/internal/config"
)

// Envoy is Envoy's rate limit service. The module server/envoy implements it, which keeps gRPC out of our go.mod.
type Envoy interface {
	Serve(net.Listener) error
	Reload(config.Config)
	Leave()
	Shutdown(context.Context) error
}

// NewEnvoy returns the service of a node.
type NewEnvoy func(*jatah.Node, config.Config, *tls.Config, *slog.Logger) Envoy

var errNoEnvoy = errors.New("envoy.bind: this build has no Envoy port: " +
	"use a released binary or the image, or run `go -C server/envoy install ./cmd/jatah` in a clone")

// serveEnvoy starts Envoy's rate limit service. ln is nil if the port is off.
func (s *server) serveEnvoy(ln net.Listener) {
	if ln == nil {
		s.envoy = envoyOff{}
		return
	}
	s.envoy = s.Envoy(s.node, s.Config, s.certs.config(), s.Logger)
	s.Logger.Info("answering Envoy", "envoy", ln.Addr().String(), "tls", s.certs != nil)
	go func() {
		if err := s.envoy.Serve(ln); err != nil {
			s.Logger.Error("the Envoy port has failed: restart the node", "error", err)
		}
	}()
}

type envoyOff struct{}

func (envoyOff) Serve(net.Listener) error       { return nil }
func (envoyOff) Reload(config.Config)           {}
func (envoyOff) Leave()                         {}
func (envoyOff) Shutdown(context.Context) error { return nil }
