package render

import (
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/inspect"
)

// defaultLogInterval is the default time between two lines of one limit.
const defaultLogInterval = time.Second

// maxInlineLimits is the number of limits in one interval from which further definitions share one line.
// Otherwise a caller could write a line with each request, by changing the definition.
const maxInlineLimits = 10

// maxKeyBytes is how much of a key is shown, in bytes before they are escaped.
const maxKeyBytes = 80

// DenialLog logs denied keys, with at most one line for each limit and interval. The first denial is logged at once.
// Further denials are summed up in one line at the end of the interval, with one key as an example. Keys are escaped
// and shortened, because clients choose them.
//
// A nil DenialLog does nothing. It is safe for concurrent use and needs no Close.
type DenialLog struct {
	logger   *slog.Logger
	interval time.Duration

	mu     sync.Mutex
	recent map[string]*recent // the limits that logged within the interval
}

// recent counts the denials since a limit's last line.
type recent struct {
	n     int
	key   string // the first denied key
	retry time.Duration
}

// NewDenialLog returns a DenialLog that writes to logger. An interval of 0 means defaultLogInterval.
func NewDenialLog(logger *slog.Logger, interval time.Duration) *DenialLog {
	if interval <= 0 {
		interval = defaultLogInterval
	}
	return &DenialLog{logger: logger, interval: interval, recent: map[string]*recent{}}
}

// Note records a denial. Each limit name takes memory for an interval, so limit must name an existing limit. retry is
// Decision.RetryAfter.
func (l *DenialLog) Note(limit, key string, retry time.Duration) { l.note(limit, key, retry, false) }

// NoteInline is Note for a limit that the request has defined. Such limits share one line when there are many.
func (l *DenialLog) NoteInline(limit, key string, retry time.Duration) {
	l.note(limit, key, retry, true)
}

func (l *DenialLog) note(limit, key string, retry time.Duration, inline bool) {
	if l == nil {
		return
	}
	l.mu.Lock()
	full := len(l.recent) >= maxInlineLimits && l.recent[limit] == nil
	if inline && full {
		limit = "(inline)"
	}
	if r := l.recent[limit]; r != nil {
		r.n++
		if r.n == 1 {
			r.key = formatKey(key)
			r.retry = retry
		}
		l.mu.Unlock()
		return
	}
	l.recent[strings.Clone(limit)] = &recent{}
	l.mu.Unlock()
	l.scheduleSummary(limit)
	l.logger.Info("denied", "limit", limit, "key", formatKey(key), "retry_after", formatWait(retry))
}

// scheduleSummary schedules the summary for the end of the interval.
func (l *DenialLog) scheduleSummary(limit string) {
	time.AfterFunc(l.interval, func() {
		l.mu.Lock()
		r := *l.recent[limit]
		if r.n == 0 {
			delete(l.recent, limit)
		} else {
			l.recent[limit] = &recent{}
		}
		l.mu.Unlock()
		if r.n > 0 {
			l.scheduleSummary(limit)
			l.logger.Info("denied", "limit", limit, "key", r.key, "retry_after", formatWait(r.retry), "requests", r.n)
		}
	})
}

func formatWait(d time.Duration) string {
	if d == bucket.Never {
		return "never"
	}
	return d.Round(time.Millisecond).String()
}

// formatKey shortens a key and escapes its control characters. It puts the parts of a joined key in brackets.
func formatKey(key string) string {
	parts := inspect.SplitKey(key)
	if len(parts) == 1 {
		return escape(parts[0], maxKeyBytes)
	}
	var b strings.Builder
	b.WriteByte('[')
	for i, p := range parts {
		if i > 0 {
			b.WriteString(", ")
		}
		if b.Len() >= maxKeyBytes {
			b.WriteString("...")
			break
		}
		b.WriteString(escape(p, maxKeyBytes-b.Len()))
	}
	b.WriteByte(']')
	return b.String()
}

// escape quotes s without the outer quotes, which log handlers add themselves.
func escape(s string, maxBytes int) string {
	end := ""
	if len(s) > maxBytes {
		s = s[:maxBytes]
		end = "..."
	}
	q := strconv.Quote(s)
	return q[1:len(q)-1] + end
}
