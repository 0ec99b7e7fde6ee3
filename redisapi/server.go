package redisapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/askall"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/redisapi/internal/script"
	"github.com/jatah-io/jatah/redisapi/internal/store"
)

// Config configures a Server. The zero value serves clients on this machine, without TLS.
type Config struct {
	// Strict lets the owner decide every CL.THROTTLE, so that the numbers in all replies are exact.
	Strict bool
	// Auth checks the passwords of clients. With nil, clients need no password but must be on this machine.
	Auth Auth
	// TLS, if not nil, is required of all clients.
	TLS *tls.Config
	// Logger gets warnings, and the lines of redis.log. nil means slog.Default.
	Logger *slog.Logger
}

// Auth returns nil if a password may use the port. The client sees the text of an error.
// An Auth must be safe for concurrent use.
type Auth func(password string) error

// Server is the Redis port of one node. It is safe for concurrent use.
type Server struct {
	node    *jatah.Node
	values  *hybrid.Values
	cfg     Config
	started time.Time
	auth    atomic.Pointer[Auth]

	scripts *script.Cache
	topics  *askall.Topics
	asking  chan struct{} // has an element for each question to all nodes that is under way
	longRun chan struct{} // has an element while this node waits for a long run

	// These have an element for each request that runs here, at the owner. They bound the memory of all runs.
	shortRuns, longRuns chan struct{}

	longReplies chan struct{}            // has an element for each other call that may get a long reply
	ownPool     func() *connections.Pool // for connections whose listener has no pool

	idleCalls sync.Pool       // of *call
	stopping  context.Context // ends when Shutdown begins
	stop      context.CancelFunc
	running   sync.WaitGroup // the goroutines of the connections, and of shareScripts
	warned    atomic.Int64   // when the last warning was logged, in Unix seconds

	mu    sync.Mutex
	conns map[*conn]struct{}
	stats inspect.RedisStats // without the commands of open connections
}

// New makes the server of a node. From then on the node runs commands for the keys that it owns.
// So call New once on every node of a cluster, also on nodes that do not call Serve.
func New(node *jatah.Node, cfg Config) *Server {
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	s := &Server{node: node, cfg: cfg, started: time.Now(), conns: map[*conn]struct{}{}}
	s.values = node.Engine().Values()
	budget := node.Engine().Budget()
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.stats = inspect.RedisStats{Serving: true, Errors: noErrors()}
	s.idleCalls.New = func() any { return new(call) }
	s.SetAuth(cfg.Auth)
	s.scripts, s.topics = script.New(cfg.Logger, budget), node.Topics()
	s.asking, s.longRun = make(chan struct{}, maxAsking), make(chan struct{}, 1)
	s.shortRuns, s.longRuns = make(chan struct{}, budget.ShortRuns()), make(chan struct{}, 1)
	s.scripts.OnPanic(func(cause any) { node.Engine().Recovered("a script", cause) })
	s.longReplies = make(chan struct{}, maxLongReplies)
	s.ownPool = sync.OnceValue(func() *connections.Pool {
		return connections.New(connections.Config{Logger: cfg.Logger})
	})
	s.shareScripts()
	s.values.Serve(store.New(s.values, s.program).Handle)
	node.Inspect().SetRedisStats(s.snapshot)
	return s
}

// SetAuth replaces Config.Auth. An open connection whose password is no longer good gets NOAUTH and is closed.
func (s *Server) SetAuth(auth Auth) { s.auth.Store(&auth) }

// acceptPause is the wait after a failed Accept. The usual cause is a lack of file descriptors, which passes.
const acceptPause = 50 * time.Millisecond

// Serve answers the connections of ln, and closes ln at the end. It returns nil after Shutdown.
// The connections count against the bounds of an httpapi.Listener. Any other listener gets its default bounds.
func (s *Server) Serve(ln net.Listener) error {
	defer ln.Close()
	defer context.AfterFunc(s.stopping, func() { ln.Close() })()
	for {
		nc, err := ln.Accept()
		switch {
		case err == nil:
			s.open(nc)
		case s.stopping.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("redisapi: serving on %s: %w", ln.Addr(), err)
		default:
			s.warn("the Redis port cannot accept connections", "error", err)
			time.Sleep(acceptPause)
		}
	}
}

func (s *Server) open(nc net.Conn) {
	pooled, ok := nc.(*connections.Conn)
	if !ok {
		pooled = s.ownPool().Admit(nc, connections.Redis)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Err() != nil {
		pooled.Close()
		return
	}
	s.stats.Accepted++
	c := newConn(s, pooled, int64(s.stats.Accepted))
	s.conns[c] = struct{}{}
	s.running.Go(func() {
		c.serve()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, c)
		s.stats.Commands += c.commands.Load()
	})
}

// Shutdown stops accepting, answers the commands that it has read, and closes all connections.
// If ctx ends first, Shutdown cuts the connections and returns the error of ctx.
// Call it before the node's Shutdown. The node goes on running the commands that other nodes send.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	s.eachConn(func(c *conn) { c.readUntil(time.Now()) })
	inTime := context.AfterFunc(ctx, func() {
		s.eachConn(func(c *conn) { go c.socket.Close() }) // Close waits for a command that is running
	})
	s.running.Wait()
	if !inTime() {
		return ctx.Err()
	}
	return nil
}

func (s *Server) eachConn(f func(*conn)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		f(c)
	}
}

// warn logs at most one line a second, because any client can cause warnings.
func (s *Server) warn(message string, args ...any) {
	if now := time.Now().Unix(); s.warned.Swap(now) != now {
		s.cfg.Logger.Warn(message, args...)
	}
}
