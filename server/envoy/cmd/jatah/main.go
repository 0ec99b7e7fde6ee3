// Command jatah is the program as it is released: cmd/jatah of the main module, plus the Envoy port.
package main

import (
	"crypto/tls"
	"log/slog"
	"os"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/server/envoy"
	"github.com/jatah-io/jatah/server/internal/cli"
	"github.com/jatah-io/jatah/server/internal/config"
	"github.com/jatah-io/jatah/server/internal/daemon"
)

func main() { os.Exit(cli.Main(newService)) }

type service struct{ *envoy.Server }

func newService(n *jatah.Node, cfg config.Config, certs *tls.Config, log *slog.Logger) daemon.Envoy {
	s := service{envoy.New(n, envoy.Config{
		AllOrNone: cfg.Envoy.AllOrNone, Headers: cfg.Envoy.Headers, TLS: certs, Logger: log,
	})}
	s.Reload(cfg)
	return s
}

func (s service) Reload(cfg config.Config) {
	var auth envoy.Auth
	if cfg.Tokens != nil {
		auth = cfg.Tokens.AuthorizeTake
	}
	s.SetAuth(auth)
	s.SetRules(cfg.Envoy.Rules)
}
