package cluster

import (
	"bytes"
	"context"
	"log"
	"log/slog"
	"strings"
	"sync"
	"time"
)

// quietFor is the least time between two similar log lines.
const quietFor = time.Minute

// logBridge turns memberlist's lines, "[LEVEL] memberlist: text", into slog records. memberlist repeats some lines for
// every packet. So lines that differ only in names, addresses and numbers are logged once a minute.
type logBridge struct {
	to *slog.Logger

	mu   sync.Mutex
	seen map[string]*repeats
}

// repeats says when a class of lines was last logged, and how many lines were left out since.
type repeats struct {
	at         time.Time
	suppressed int
}

func newLogBridge(to *slog.Logger) *log.Logger {
	return log.New(&logBridge{to: to, seen: make(map[string]*repeats)}, "", 0)
}

// Write takes one line; log.Logger calls it once per line.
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
		l.to.Log(context.Background(), level, text, "like_it_since", suppressed)
	} else {
		l.to.Log(context.Background(), level, text)
	}
	return len(b), nil
}

// allow says whether a line of this class may be logged now, and how many were kept back.
func (l *logBridge) allow(class string, now time.Time) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.seen[class]
	switch {
	case r == nil:
		if len(l.seen) >= 256 { // classes are few; this only guards against a surprise
			clear(l.seen)
		}
		l.seen[class] = &repeats{at: now}
		return 0, true
	case now.Sub(r.at) < quietFor:
		r.suppressed++
		return 0, false
	}
	suppressed = r.suppressed
	*r = repeats{at: now}
	return suppressed, true
}

// expected lists prefixes of memberlist's warnings that are normal during a restart, a leave or a partition. They
// become debug lines, because the node logs these events in its own words. The text is the only source: memberlist
// logs through a log.Logger. TestMemberlistStillWritesTheExpectedLines fails if memberlist changes these words.
var expected = []string{
	"Got ping for unexpected node", "Refuting a", "ignoring alive message", "Failed fallback TCP ping",
	"Push/Pull with", "Failed push/pull merge", "Failed to send", "Was able to connect", "Suspect ", "Marking ",
	"Updating address",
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
	for _, e := range expected {
		if strings.HasPrefix(line, e) {
			return slog.LevelDebug, line
		}
	}
	return level, line
}

// lineClass is the line up to the first name, address or number.
func lineClass(text string) string {
	if i := strings.IndexAny(text, "0123456789'\"%:("); i > 0 {
		text = text[:i]
	}
	words := strings.Fields(text)
	return strings.Join(words[:min(len(words), 3)], " ")
}
