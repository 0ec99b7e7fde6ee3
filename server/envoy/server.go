package envoy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	rlsv3 "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// The bounds of the port. Sizes are in bytes.
const (
	maxStreams = 256 // concurrent calls of a connection; Envoy opens another connection for more
	maxHeaders = 8 << 10
	maxMessage = 1 << 20 // Envoy accepts 60 KiB of headers, and several descriptors may repeat them

	// handshakeTimeout bounds the TLS and HTTP/2 handshakes.
	handshakeTimeout = 5 * time.Second
	// shutdownHandshakeTimeout applies during shutdown, because gRPC sends no GOAWAY until all handshakes have ended.
	shutdownHandshakeTimeout = 250 * time.Millisecond
	// slowCallTimeout is how long a client may take to send a call and to read the answer. It may get up to twice as long.
	slowCallTimeout = 15 * time.Second
	// idleTimeout is how long a connection without calls stays. It ends with GOAWAY, so no call fails.
	idleTimeout = 10 * time.Minute
	// A client that is idle for pingAfter gets a ping, and must respond within pingTimeout.
	pingAfter, pingTimeout = time.Minute, 20 * time.Second
	// minPingInterval is the shortest time between the pings of an idle client. The default of gRPC is five minutes,
	// which would disconnect an Envoy with connection_keepalive.
	minPingInterval = 100 * time.Millisecond
)

const (
	bufferSize = 16 << 10 // of reads and of writes
	// streamWorkers is the number of goroutines that are kept for calls. A new goroutine would have to grow its stack
	// in each call. Further calls get new goroutines, so none waits.
	streamWorkers = 64
)

// port is the part of a Server that listens.
type port struct {
	auth    atomic.Pointer[Auth]
	leaving atomic.Bool
	warned  atomic.Int64        // when the last warning was logged, in Unix seconds
	grpc    func() *grpc.Server // made at its first use, because it starts goroutines
	conns   sync.Map            // has each open *conn as a key
}

// Serve serves the rate limit service and gRPC health on ln, and closes ln at the end. It returns nil after Shutdown.
// ln must come from a connections.Pool, whose bounds then apply.
func (s *Server) Serve(ln net.Listener) error {
	err := s.port.grpc().Serve(listener{ln, s})
	if err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		return fmt.Errorf("envoy: serving on %s: %w", ln.Addr(), err)
	}
	return nil
}

func (s *Server) newGRPC() *grpc.Server {
	server := grpc.NewServer(
		grpc.Creds(handshaker{server: s}),
		grpc.InTapHandle(s.admit),
		grpc.ForceServerCodecV2(codec{encoding.GetCodecV2("proto")}),
		grpc.ChainUnaryInterceptor(s.recoverPanic, countDecoded),

		grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxHeaderListSize(maxHeaders),
		grpc.MaxRecvMsgSize(maxMessage),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			MaxConnectionIdle: idleTimeout, Time: pingAfter, Timeout: pingTimeout,
		}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime: minPingInterval, PermitWithoutStream: true,
		}),

		// With fixed windows, gRPC sends no pings to measure the bandwidth.
		grpc.StaticStreamWindowSize(64<<10),
		grpc.StaticConnWindowSize(1<<20),
		grpc.ReadBufferSize(bufferSize),
		grpc.WriteBufferSize(bufferSize),
		grpc.NumStreamWorkers(streamWorkers),
	)
	rlsv3.RegisterRateLimitServiceServer(server, s)
	healthv1.RegisterHealthServer(server, health{server: s})
	return server
}

// recoverPanic fails only the call that panicked, as net/http does. gRPC would let the panic crash the process.
func (s *Server) recoverPanic(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler,
) (_ any, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			s.node.Engine().Recovered("a call from Envoy", cause)
			err = status.Error(codes.Internal, "internal error; see the node's log for details")
		}
	}()
	return h(ctx, req)
}

// countDecoded counts a request against the pool until it is decided, which may be after its stream was reset.
func countDecoded(ctx context.Context, req any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
	if decoded, ok := req.(*rlsv3.RateLimitRequest); ok {
		from, _ := peer.FromContext(ctx)
		hold := from.AuthInfo.(*conn).pooled.Hold()
		hold.SetNoWait(decodedSize(decoded))
		defer hold.SetNoWait(0)
	}
	return h(ctx, req)
}

// Leave makes the health service say NOT_SERVING from now on. Calls are still decided.
// Call it a moment before Shutdown, so that balancers can move their traffic.
func (s *Server) Leave() { s.port.leaving.Store(true) }

// Shutdown stops accepting connections, sends GOAWAY, and finishes the calls in flight. If ctx ends first, it aborts
// the connections and returns the error of ctx. Call it before the node's Shutdown.
func (s *Server) Shutdown(ctx context.Context) error {
	s.Leave()
	p := &s.port
	hurry := time.AfterFunc(shutdownHandshakeTimeout, func() { p.eachConn((*conn).closeIfHandshaking) })
	defer hurry.Stop()
	cancelAbort := context.AfterFunc(ctx, func() { p.eachConn((*conn).abort) })
	p.grpc().GracefulStop()
	if inTime := cancelAbort(); !inTime {
		return ctx.Err()
	}
	return nil
}

// eachConn holds no lock, so f may close the connection.
func (p *port) eachConn(f func(*conn)) {
	for c := range p.conns.Range {
		f(c.(*conn))
	}
}

// warn logs at most one line a second, because any client can cause warnings.
func (s *Server) warn(message string, args ...any) {
	now := time.Now().Unix()
	if last := s.port.warned.Swap(now); last != now {
		s.cfg.Logger.Warn(message, args...)
	}
}
