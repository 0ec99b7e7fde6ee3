package server

import (
	"context"
	"log/slog"
	"net"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/server/config"
	"github.com/jatah-io/jatah/server/envoy"
)

// envoyPort is the rate limit service of a node, for Envoy.
type envoyPort struct {
	ln     net.Listener // nil if the port is off
	server *envoy.Server
}

// listenEnvoy binds the port. Its connections count against the bounds of pool.
func listenEnvoy(cfg config.Envoy, pool *connections.Pool) (*envoyPort, error) {
	if cfg.Bind == "" {
		return &envoyPort{}, nil
	}
	ln, err := net.Listen("tcp", cfg.Bind)
	if err != nil {
		return nil, explainListen(err, "envoy.bind", "--envoy")
	}
	return &envoyPort{ln: pool.Listen(ln, connections.Envoy)}, nil
}

// start begins to serve. certs is nil without TLS.
func (p *envoyPort) start(node *jatah.Node, cfg config.Config, certs *certificates, log *slog.Logger) {
	p.server = envoy.New(node, envoy.Config{
		Rules: cfg.Envoy.Rules, AllOrNone: cfg.Envoy.AllOrNone, Headers: cfg.Envoy.Headers,
		Auth: envoyAuth(cfg.Tokens), TLS: certs.config(), Logger: log,
	})
	if p.ln != nil {
		log.Info("answering Envoy", "envoy", p.ln.Addr().String(), "tls", certs != nil)
		go func() {
			if err := p.server.Serve(p.ln); err != nil {
				log.Error("the Envoy port has failed: restart the node", "error", err)
			}
		}()
	}
}

func envoyAuth(tokens *httpapi.Tokens) envoy.Auth {
	if tokens == nil {
		return nil
	}
	return tokens.Taker
}

// close cuts all connections at once.
func (p *envoyPort) close() {
	if p.server != nil {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = p.server.Shutdown(ended) // the error says only that connections were cut
	}
	if p.ln != nil {
		p.ln.Close()
	}
}
