package inspector

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/lib/chans"
)

const (
	gossipLag       = 200 * time.Millisecond // how much later than this node the leader may learn of a change
	takeoverTimeout = 3 * time.Second        // how long the line about a failed owner waits for the new owners
)

// memberLine is a line about a member that has not been written yet.
type memberLine struct {
	change
	member string
	alive  int // the number of members after the change
	at     time.Time
}

// logMembers writes the lines about members that are due. The caller holds w.mu.
//
// Every node logs a failure. Only the leader logs the other changes at INFO, or the log of a deployment would grow with
// the square of the fleet. A change can fall between two leaders. So a node keeps it until a leader has renewed its
// lease after the change, and logs it if it is elected before then, even if that repeats a line of the former leader.
func (w *watcher) logMembers(h hybrid.Health, now time.Time) {
	for _, name := range h.Members {
		w.heldCounts[name] = slices.Contains(h.Owners, name)
	}
	w.pending = slices.DeleteFunc(w.pending, func(l memberLine) (written bool) {
		level, attrs := slog.LevelInfo, []any{"member", l.member, "alive", l.alive}
		switch age := now.Sub(l.at); {
		case l.change == failed:
			newOwners := display.List(h.Owners)
			if slices.Contains(h.Owners, l.member) {
				if isBack := w.alive[l.member] != 0; age < takeoverTimeout && !isBack && !chans.Closed(w.done) {
					return false
				}
				newOwners = "not known yet"
			}
			level = slog.LevelWarn
			if held, known := w.heldCounts[l.member]; held {
				attrs = append(attrs, "held_counts", true, "new_owners", newOwners)
			} else if known { // unless this node has joined after the member's removal
				attrs = append(attrs, "held_counts", false)
			}
		case h.Leader == w.self:
		case h.Leased && age > h.LeaseAge+gossipLag:
			level = slog.LevelDebug
		default:
			return false
		}
		w.logger.Log(context.Background(), level, l.line, attrs...)
		return true
	})
}
