package redis

import (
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
	"github.com/jatah-io/jatah/hybrid/kv"
	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/internal/logging"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/node/fanout"
	"github.com/jatah-io/jatah/internal/node/inspector"
	"github.com/jatah-io/jatah/server/internal/redis/internal/command"
	"github.com/jatah-io/jatah/server/internal/redis/internal/script"
)

// Config configures a Server. The zero value serves clients on this machine, without TLS.
type Config struct {
	// NoFlush forbids FLUSHDB and FLUSHALL. Set it on every node: for a script, the owner's setting counts.
	NoFlush bool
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
	node    *node.Node
	values  *kv.Values
	cfg     Config
	started time.Time
	auth    atomic.Pointer[Auth]

	scripts *script.Cache
	topics  *fanout.Topics
	ownPool func() *connections.Pool // for connections whose listener has no pool

	// These bound this node's outgoing requests.
	broadcasts  semaphore // requests to all nodes
	longCalls   semaphore // calls that request a long run
	longReplies semaphore // other calls that may get a long reply

	longRuns semaphore // at the owner: see handler

	idleCalls sync.Pool       // of *ownerCall
	stopping  context.Context // ends when Shutdown begins
	stop      context.CancelFunc
	running   sync.WaitGroup // the goroutines of the connections, and of shareScripts
	warned    atomic.Int64   // when the last warning was logged, in Unix seconds

	unsupported command.Unsupported

	mu    sync.Mutex
	conns map[*conn]struct{}
	stats inspector.RedisStats // without the commands of open connections
}

// semaphore has one element for each task that is under way.
type semaphore chan struct{}

// New makes the server of a node. From then on the node runs commands for the keys that it owns.
// So call New once on every node of a cluster, also on nodes that do not call Serve.
func New(n *jatah.Node, cfg Config) *Server {
	cfg.Logger = logging.Labeled(cfg.Logger)
	engine := (*node.Node)(n).Engine()
	s := &Server{
		node:        (*node.Node)(n),
		values:      engine.Values(),
		cfg:         cfg,
		started:     time.Now(),
		scripts:     script.New(cfg.Logger, engine.Budget()),
		topics:      (*node.Node)(n).Topics(),
		broadcasts:  make(semaphore, maxBroadcasts),
		longCalls:   make(semaphore, 1),
		longReplies: make(semaphore, maxLongReplies),
		longRuns:    make(semaphore, 1),
		unsupported: command.Unsupported{Logger: cfg.Logger},
		conns:       map[*conn]struct{}{},
		stats:       inspector.RedisStats{Serving: true, Errors: noErrors()},
	}
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.idleCalls.New = func() any { return new(ownerCall) }
	s.ownPool = sync.OnceValue(func() *connections.Pool {
		return connections.New(connections.Config{Logger: cfg.Logger})
	})
	s.SetAuth(cfg.Auth)
	s.scripts.OnPanic(func(cause any) { engine.Recovered("a script", cause) })
	s.shareScripts()
	s.values.Serve(s.handler())
	s.node.Inspect().SetRedisStats(s.snapshot)
	return s
}

// SetAuth replaces Config.Auth. An open connection whose password is no longer valid gets NOAUTH and is closed.
func (s *Server) SetAuth(auth Auth) { s.auth.Store(&auth) }

// acceptPause is the wait after a failed Accept. The usual cause is a lack of file descriptors, which passes.
const acceptPause = 50 * time.Millisecond

// Serve answers the connections of ln, and closes ln at the end. It returns nil after Shutdown.
// A listener of a connections.Pool keeps the bounds of that pool. Any other listener gets the default bounds.
func (s *Server) Serve(ln net.Listener) error {
	defer ln.Close()
	stopWatching := context.AfterFunc(s.stopping, func() { ln.Close() })
	defer stopWatching()
	for {
		nc, err := ln.Accept()
		switch {
		case err == nil:
			s.open(nc)
		case s.stopping.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("redis: serving on %s: %w", ln.Addr(), err)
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
		_ = pooled.Close()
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
// If ctx ends first, Shutdown aborts the connections and returns the error of ctx.
// Call it before the node's Shutdown. The node goes on running the commands that other nodes send.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop()
	s.eachConn(func(c *conn) { c.readUntil(time.Now()) })
	cancelCut := context.AfterFunc(ctx, func() {
		s.eachConn(func(c *conn) { c.socket.Abort() })
	})
	s.running.Wait()
	if inTime := cancelCut(); !inTime {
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
	now := time.Now().Unix()
	if last := s.warned.Swap(now); last != now {
		s.cfg.Logger.Warn(message, args...)
	}
}
