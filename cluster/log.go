package cluster

import (
	"bytes"
	"context"
	"log"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"
)

// logInterval is the minimum time between two similar log lines.
const logInterval = time.Minute

// logBridge turns memberlist's lines, "[LEVEL] memberlist: text", into slog records. memberlist logs some lines for
// every packet, so lines that differ only in names, addresses and numbers are limited to one per logInterval.
type logBridge struct {
	to *slog.Logger

	mu   sync.Mutex
	seen map[string]*logHistory
}

// logHistory records when a class of lines was last logged, and how many have been suppressed since.
type logHistory struct {
	at         time.Time
	suppressed int
}

func newLogBridge(to *slog.Logger) *log.Logger {
	return log.New(&logBridge{to: to, seen: make(map[string]*logHistory)}, "", 0)
}

// Write logs one line. log.Logger calls it once per line.
func (l *logBridge) Write(b []byte) (int, error) {
	level, text := logLevel(string(bytes.TrimSpace(b)))
	if !l.to.Enabled(context.Background(), level) {
		return len(b), nil
	}
	suppressed := 0
	if level > slog.LevelDebug {
		var ok bool
		suppressed, ok = l.allow(lineClass(text), time.Now())
		if !ok {
			return len(b), nil
		}
	}
	if suppressed > 0 {
		l.to.Log(context.Background(), level, text, "suppressed", suppressed)
	} else {
		l.to.Log(context.Background(), level, text)
	}
	return len(b), nil
}

// allow reports whether a line of this class may be logged now, and how many were suppressed before it.
func (l *logBridge) allow(class string, now time.Time) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.seen[class]
	switch {
	case r == nil:
		if len(l.seen) >= 256 { // a safety net: there are only a few classes
			clear(l.seen)
		}
		l.seen[class] = &logHistory{at: now}
		return 0, true
	case now.Sub(r.at) < logInterval:
		r.suppressed++
		return 0, false
	}
	suppressed = r.suppressed
	*r = logHistory{at: now}
	return suppressed, true
}

// expected lists prefixes of memberlist warnings that are normal during a restart, a leave or a network partition. They
// are demoted to debug level, because the node logs these events itself. memberlist only exposes the text, and
// TestMemberlistStillWritesTheExpectedLines fails if its wording changes.
var expected = []string{
	"Got ping for unexpected node", "Refuting a", "ignoring alive message", "Failed fallback TCP ping",
	"Push/Pull with", "Failed push/pull merge", "Failed to send", "Was able to connect", "Suspect ", "Marking ",
	"Updating address", "Failed to push local state",
}

// logLevel splits a line into level and text. memberlist's errors become warnings, because none of them stops the node.
func logLevel(line string) (slog.Level, string) {
	level := slog.LevelInfo
	if rest, ok := strings.CutPrefix(line, "["); ok {
		if tag, text, ok := strings.Cut(rest, "]"); ok {
			line = strings.TrimSpace(text)
			switch tag {
			case "DEBUG":
				level = slog.LevelDebug
			case "WARN", "ERR", "ERROR":
				level = slog.LevelWarn
			}
		}
	}
	line = strings.TrimPrefix(line, "memberlist: ")
	if strings.Contains(line, net.ErrClosed.Error()) { // this node has closed the stream itself, as it does when it stops
		return slog.LevelDebug, line
	}
	for _, e := range expected {
		if strings.HasPrefix(line, e) {
			return slog.LevelDebug, line
		}
	}
	return level, line
}

// lineClass returns the start of a line, up to the first name, address or number.
func lineClass(text string) string {
	if i := strings.IndexAny(text, "0123456789'\"%:("); i > 0 {
		text = text[:i]
	}
	words := strings.Fields(text)
	return strings.Join(words[:min(len(words), 3)], " ")
}
