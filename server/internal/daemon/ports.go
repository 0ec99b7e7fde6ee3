package daemon

import (
	"context"
	"net"

	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/internal/web/auth"
	"github.com/jatah-io/jatah/server/internal/redis"
)

// listen binds a port whose connections count against the shared pool. field and flag name its setting in an error.
func (s *server) listen(address string, port connections.Port, field, flag string) (net.Listener, error) {
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return nil, explainListen(err, field, flag)
	}
	return s.pool.Listen(ln, port), nil
}

// serveRedis starts the Redis front end. If ln is nil, it only executes the commands that other nodes forward.
func (s *server) serveRedis(ln net.Listener) {
	cfg := &s.Config
	s.redis = redis.New(s.node, redis.Config{
		NoFlush: cfg.Redis.NoFlush, Auth: redisAuth(cfg.Tokens),
		TLS: s.certs.config(), Logger: s.Logger,
	})
	if ln == nil {
		return
	}
	s.Logger.Info("answering Redis", "redis", ln.Addr().String(), "tls", s.certs != nil)
	go func() { _ = s.redis.Serve(ln) }() // fails only if the listener is closed
}

// closeConnections closes all connections of Redis clients and of Envoy without draining them.
func (s *server) closeConnections() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	// The errors say only that connections were still open.
	_ = s.envoy.Shutdown(ended)
	_ = s.redis.Shutdown(ended)
}

func redisAuth(tokens *auth.Tokens) redis.Auth {
	if tokens == nil {
		return nil
	}
	return tokens.AuthorizeAllLimits
}
