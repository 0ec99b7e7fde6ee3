package inspect

import (
	"log/slog"
	"maps"
	"slices"
	"time"
)

const (
	// silencePace is the least time between two warnings about the same silent member.
	silencePace = time.Minute
	// fallbackPace is the least time between two warnings about the fallback.
	fallbackPace = 10 * time.Second
)

// outageLog writes the log lines about silent owners and the fallback. It paces them, because a bad network can cause
// both many times a second. It is not safe for concurrent use.
type outageLog struct {
	logger *slog.Logger

	warnedAt map[string]time.Time // by member; kept for silencePace
	silent   map[string]bool      // members whose silence was logged and has not ended

	fallbacks  uint64 // the engine's count at the last warning
	fallbackAt time.Time
}

func newOutageLog(logger *slog.Logger) *outageLog {
	return &outageLog{logger: logger, warnedAt: map[string]time.Time{}, silent: map[string]bool{}}
}

// owners logs the start and the end of each silence. silent lists the living members that do not answer now.
func (l *outageLog) owners(silent []string, now time.Time) {
	maps.DeleteFunc(l.warnedAt, func(_ string, at time.Time) bool { return now.Sub(at) >= silencePace })
	for _, name := range silent {
		if _, recently := l.warnedAt[name]; !recently && !l.silent[name] {
			l.warnedAt[name] = now
			l.silent[name] = true
			l.logger.Warn("cannot reach the owner of some keys", "member", name)
		}
	}
	for name := range l.silent {
		if !slices.Contains(silent, name) {
			delete(l.silent, name)
			l.logger.Info("owner answers again", "member", name)
		}
	}
}

// drop ends a member's silence without a line. The caller has logged what became of the member.
func (l *outageLog) drop(name string) { delete(l.silent, name) }

// fallback logs how many requests the fallback has decided since the last line. total counts from the node's start.
func (l *outageLog) fallback(total uint64, now time.Time) {
	if total == l.fallbacks || now.Sub(l.fallbackAt) < fallbackPace {
		return
	}
	l.logger.Warn("deciding by fallback", "requests", total-l.fallbacks, "reason", "no owner answered in time")
	l.fallbacks = total
	l.fallbackAt = now
}
