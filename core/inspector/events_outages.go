package inspector

import (
	"log/slog"
	"maps"
	"slices"
	"time"
)

const (
	// unresponsiveLogInterval is the minimum time between two warnings of one kind about the same member.
	unresponsiveLogInterval = time.Minute
	// fallbackLogInterval is the minimum time between two warnings about the fallback.
	fallbackLogInterval = 10 * time.Second
	// latePolls is in how many consecutive polls requests must have skipped an owner or timed out there before it is
	// reported. A host that fails looks late too, until it counts as unresponsive, and that moment may span two polls.
	latePolls = 3
	// lateRetention is how long the doctor reports a late owner after that has last happened.
	lateRetention = time.Minute
)

// outageLog logs unresponsive and late owners, and fallback decisions. It is rate limited, because a bad network can
// cause them many times a second. It is not safe for concurrent use.
type outageLog struct {
	logger *slog.Logger

	warnedAt     map[string]time.Time // by member; kept for unresponsiveLogInterval
	unresponsive map[string]bool      // members that were logged as unresponsive and have not recovered
	late         map[string]lateOwner // the members that were ever late for a request

	fallbacks  uint64 // the engine's count at the last warning
	fallbackAt time.Time
}

// lateOwner is what the polls have seen of a member that was late for a request.
type lateOwner struct {
	requests         uint64 // the engine's count at the last poll
	polls            int    // consecutive polls at which that count had grown
	lateAt, warnedAt time.Time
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

// lateOwners logs the members that keep being late. requests is hybrid.Health.LateRequests.
func (l *outageLog) lateOwners(requests map[string]uint64, now time.Time) {
	before := l.late
	l.late = make(map[string]lateOwner, len(requests)) // without the members that have gone
	for name, count := range requests {
		o := before[name]
		if count > o.requests {
			o.polls++
		} else {
			o.polls = 0
		}
		o.requests = count
		if o.polls >= latePolls {
			o.lateAt = now
			if now.Sub(o.warnedAt) >= unresponsiveLogInterval {
				o.warnedAt = now
				l.logger.Warn("an owner answers late, so the fallback decides for its keys; "+
					"give it more CPU, add servers if it is one, or set mode hybrid on limits that wait; "+
					"if the nodes are far apart, set cluster.profile (Config.Profile) to wan; "+
					"if no other node logs this, check this node's CPU first", "member", name)
			}
		}
		l.late[name] = o
	}
}

// recentlyLate returns the owners that were late within lateRetention, sorted.
func (l *outageLog) recentlyLate(now time.Time) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.late)), func(name string) bool {
		return now.Sub(l.late[name].lateAt) >= lateRetention
	})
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
