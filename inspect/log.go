package inspect

import (
	"log/slog"
	"maps"
	"slices"
	"time"
)

const (
	// unresponsiveLogInterval is the minimum time between two warnings about the same member.
	unresponsiveLogInterval = time.Minute
	// fallbackLogInterval is the minimum time between two warnings about the fallback.
	fallbackLogInterval = 10 * time.Second
)

// outageLog logs unresponsive owners and fallback decisions. It is rate limited, because a bad network can cause both
// many times a second. It is not safe for concurrent use.
type outageLog struct {
	logger *slog.Logger

	warnedAt     map[string]time.Time // by member; kept for unresponsiveLogInterval
	unresponsive map[string]bool      // members that were logged as unresponsive and have not recovered

	fallbacks  uint64 // the engine's count at the last warning
	fallbackAt time.Time
}

func newOutageLog(logger *slog.Logger) *outageLog {
	return &outageLog{logger: logger, warnedAt: map[string]time.Time{}, unresponsive: map[string]bool{}}
}

// owners logs the members that became unresponsive or recovered, given the live members that are unresponsive now.
func (l *outageLog) owners(unresponsive []string, now time.Time) {
	maps.DeleteFunc(l.warnedAt, func(_ string, at time.Time) bool { return now.Sub(at) >= unresponsiveLogInterval })
	for _, name := range unresponsive {
		if _, recently := l.warnedAt[name]; !recently && !l.unresponsive[name] {
			l.warnedAt[name] = now
			l.unresponsive[name] = true
			l.logger.Warn("cannot reach the owner of some keys", "member", name)
		}
	}
	for name := range l.unresponsive {
		if !slices.Contains(unresponsive, name) {
			delete(l.unresponsive, name)
			l.logger.Info("owner is responsive again", "member", name)
		}
	}
}

// drop forgets an unresponsive member without logging. The caller has logged what became of it.
func (l *outageLog) drop(name string) { delete(l.unresponsive, name) }

// fallback logs how many requests the fallback has decided since the last line. total counts from the node's start.
func (l *outageLog) fallback(total uint64, now time.Time) {
	if total == l.fallbacks || now.Sub(l.fallbackAt) < fallbackLogInterval {
		return
	}
	l.logger.Warn("deciding by fallback", "requests", total-l.fallbacks, "reason", "no owner responded in time")
	l.fallbacks = total
	l.fallbackAt = now
}
