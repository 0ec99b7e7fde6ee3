package httpserver

import (
	"log/slog"
	"strings"
	"sync/atomic"

	"golang.org/x/time/rate"
)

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
