package httpapi

import (
	"log/slog"
	"net"
	"strings"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/jatah-io/jatah/internal/lib/connections"
)

// NewListener bounds the number and the memory of ln's connections. Beyond a bound, the caller that holds most loses a
// connection, so that one client cannot lock out the others. Serve it with [NewServer]. A nil log means slog.Default.
//
// max bounds all connections; 0 means 10,000. It is lowered, with a warning, to three quarters of the process's limit
// of open files, because the node also needs descriptors for its peers and state files.
//
// All connections together, with their requests and responses, may hold 32 KiB times max, and at least 312 MiB.
func NewListener(ln net.Listener, max int, log *slog.Logger) net.Listener {
	return connections.New(connections.Config{Max: max, Logger: log}).Listen(ln, connections.HTTP)
}

// maxErrorLines is how many lines a second net/http may log: anybody who can connect can cause them.
const maxErrorLines = 10

// maxErrorBytes bounds a line, in bytes. An error of TLS can quote a whole hello. The top of a panic's stack fits.
const maxErrorBytes = 4 << 10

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
	text := strings.TrimRight(string(line[:min(len(line), maxErrorBytes)]), "\n")
	if skipped > 0 {
		e.log.Warn(text, "others", skipped)
	} else {
		e.log.Warn(text)
	}
	return len(line), nil
}
