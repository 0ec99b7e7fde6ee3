package cluster

import (
	"bytes"
	"context"
	"log"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// logInterval is the minimum time between two similar log lines.
const logInterval = time.Minute

// throttle lets one log line of each class pass in each logInterval. The zero value is ready, and safe for concurrent
// use.
type throttle struct {
	mu   sync.Mutex
	seen map[string]logHistory
}

// logHistory records when a class of lines was last logged, and how many have been suppressed since.
type logHistory struct {
	at         time.Time
	suppressed int
}

// allow reports whether a line of this class may be logged now, and how many were suppressed before it.
func (t *throttle) allow(class string) (suppressed int, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := t.seen[class]
	if time.Since(last.at) < logInterval {
		t.seen[class] = logHistory{last.at, last.suppressed + 1}
		return 0, false
	}
	if t.seen == nil || len(t.seen) >= 1024 { // a class may have the name of a node in it
		t.seen = map[string]logHistory{}
	}
	t.seen[class] = logHistory{at: time.Now()}
	return last.suppressed, true
}

// warn logs at most once a minute per key.
func (c *Cluster) warn(key, text string, args ...any) {
	if _, ok := c.warned.allow(key); ok {
		c.log.Warn(text, args...)
	}
}

// logBridge turns memberlist's lines, "[LEVEL] memberlist: text", into slog records. memberlist logs some lines for
// every packet, so lines that differ only in names, addresses and numbers are limited to one per logInterval.
type logBridge struct {
	to *slog.Logger
	throttle
}

func newLogBridge(to *slog.Logger) *log.Logger { return log.New(&logBridge{to: to}, "", 0) }

// Write logs one line. log.Logger calls it once per line.
func (l *logBridge) Write(b []byte) (int, error) {
	level, text := logLevel(string(bytes.TrimSpace(b)))
	suppressed, ok := 0, true
	if level > slog.LevelDebug {
		suppressed, ok = l.allow(lineClass(text))
	}
	if suppressed > 0 {
		l.to.Log(context.Background(), level, text, "suppressed", suppressed)
	} else if ok {
		l.to.Log(context.Background(), level, text)
	}
	return len(b), nil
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
	closedHere := strings.Contains(line, net.ErrClosed.Error()) // this node closes its streams when it stops
	if closedHere || slices.ContainsFunc(expected, func(e string) bool { return strings.HasPrefix(line, e) }) {
		return slog.LevelDebug, line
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
