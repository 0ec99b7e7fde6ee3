package server

import (
	"cmp"
	"context"
	"log/slog"
	"net"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/server/config"
	"github.com/jatah-io/jatah/server/redis"
)

// redisPort is the Redis side of a node. Without a listener the node still runs the commands that other nodes send.
type redisPort struct {
	ln         net.Listener // nil if the port is off
	advertised string       // the address that the members shall know
	server     *redis.Server
}

// listenRedis binds the port. Its connections count against the bounds of pool.
func listenRedis(cfg config.Redis, pool *connections.Pool) (*redisPort, error) {
	if cfg.Bind == "" {
		return &redisPort{}, nil
	}
	ln, err := net.Listen("tcp", cfg.Bind)
	if err != nil {
		return nil, explainListen(err, "redis.bind", "--redis")
	}
	return &redisPort{
		ln:         pool.Listen(ln, connections.Redis),
		advertised: cmp.Or(cfg.Advertise, ln.Addr().String()),
	}, nil
}

// start begins to serve. certs is nil without TLS.
func (p *redisPort) start(node *jatah.Node, cfg config.Config, certs *certificates, log *slog.Logger) {
	p.server = redis.New(node, redis.Config{
		Strict: cfg.Redis.Strict, NoFlush: cfg.Redis.NoFlush, Auth: redisAuth(cfg.Tokens),
		TLS: certs.config(), Logger: log,
	})
	if p.ln != nil {
		log.Info("answering Redis", "redis", p.ln.Addr().String(), "tls", certs != nil)
		go func() { _ = p.server.Serve(p.ln) }() // fails only if the listener is closed
	}
}

func redisAuth(tokens *httpapi.Tokens) redis.Auth {
	if tokens == nil {
		return nil
	}
	return tokens.MayTakeAny
}

// close cuts all connections at once.
func (p *redisPort) close() {
	if p.server != nil {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = p.server.Shutdown(ended) // the error says only that connections were cut
	}
	if p.ln != nil {
		p.ln.Close()
	}
}
