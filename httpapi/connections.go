package httpapi

import (
	"log/slog"
	"net"
	"strings"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/jatah-io/jatah/internal/connections"
)

// DefaultConnections is the default bound of a [Listener]. A connection takes up to 32 KiB and a file descriptor.
const DefaultConnections = connections.DefaultMax

// ConnectionStats counts the connections of a [Listener].
type ConnectionStats struct {
	Open     int    // now
	Accepted uint64 // since the start
	Evicted  uint64 // closed to admit others
}

// Listener bounds the number and the memory of connections. Beyond a bound, the caller that holds most loses a
// connection. Make it with [NewListener], and serve it with [NewServer]. It is safe for concurrent use.
type Listener struct {
	net.Listener
	pool *connections.Pool
}

// NewListener bounds the connections of ln. A nil log means slog.Default.
//
// max bounds all connections; 0 means DefaultConnections. It is lowered, with a warning, to three quarters of the
// process's limit of open files.
//
// All connections together, with their requests and responses, may hold 32 KiB times max, and at least 312 MiB.
func NewListener(ln net.Listener, max int, log *slog.Logger) *Listener {
	pool := connections.New(connections.Config{Max: max, Logger: log})
	return &Listener{pool.Listen(ln, connections.HTTP), pool}
}

// Share bounds the Redis port together with l. Both have the same bounds and Stats, and neither can starve the other.
// Close each of them separately.
func (l *Listener) Share(other net.Listener) *Listener {
	return &Listener{l.pool.Listen(other, connections.Redis), l.pool}
}

// Stats returns the current counts.
func (l *Listener) Stats() ConnectionStats {
	s := l.pool.Stats()
	return ConnectionStats{Open: s.Open, Accepted: s.Accepted, Evicted: s.EvictedForCount + s.EvictedForMemory}
}

// maxErrorLines is how many lines a second net/http may log: anybody who can connect can cause them.
const maxErrorLines = 10

// longestError bounds a line, in bytes. An error of TLS can quote a whole hello. The top of a panic's stack fits.
const longestError = 4 << 10

// errorLog logs the lines of net/http as warnings.
type errorLog struct {
	log *slog.Logger

	lines   *rate.Limiter
	skipped atomic.Int64 // lines since the last one that was logged
}

func newErrorLog(log *slog.Logger) *errorLog {
	return &errorLog{log: log, lines: rate.NewLimiter(maxErrorLines, maxErrorLines)}
}

// Write takes one line.
func (e *errorLog) Write(line []byte) (int, error) {
	if !e.lines.Allow() {
		e.skipped.Add(1)
		return len(line), nil
	}
	skipped := e.skipped.Swap(0)
	text := strings.TrimRight(string(line[:min(len(line), longestError)]), "\n")
	if skipped > 0 {
		e.log.Warn(text, "others", skipped)
	} else {
		e.log.Warn(text)
	}
	return len(line), nil
}
