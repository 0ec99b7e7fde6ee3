package inspector

import (
	"fmt"
	"time"

	"github.com/jatah-io/jatah/internal/display"
)

const (
	// maxClockOffset is how much clocks may differ. NTP keeps them within milliseconds.
	maxClockOffset = 500 * time.Millisecond
	// maxClockLead is how far a node may be ahead of its own wall clock. A leap second sets that clock back by 1 s.
	maxClockLead = 1500 * time.Millisecond
)

func (w *review) checkClock(name string, r *healthReport) {
	if off := r.ahead.Abs() - r.uncertainty; off > maxClockOffset {
		word := "ahead of"
		if r.ahead < 0 {
			word = "behind"
		}
		w.problem("clock", []string{name}, fmt.Sprintf("The clock of %s is %v %s that of %s.",
			name, r.ahead.Abs().Round(10*time.Millisecond), word, w.self),
			"Synchronize both clocks with NTP. Only clock and calendar windows are affected: "+
				"their starts differ by that much.")
	}
	if lead := -r.Step; lead > maxClockLead {
		w.problem("clock", []string{name},
			fmt.Sprintf("%s runs %v ahead of its machine's clock, which was set back after the node started.",
				name, lead.Round(10*time.Millisecond)),
			"Make sure that the clock is right now, then restart the node. A node never follows its clock back, "+
				"so until then its windows, blocks and overrides end that much too early.")
	}
}

// checkFailures reports what a node knows to have gone wrong.
func (w *review) checkFailures(name string, r *healthReport) {
	who := []string{name}
	if r.Forwards > 1000 && r.ForwardsTimedOut > r.Forwards/20 {
		w.note("forwards", who, fmt.Sprintf("%s has timed out on %d of %d forwarded requests since it started.",
			name, r.ForwardsTimedOut, r.Forwards),
			"Packets are lost or owners are slow: look for findings about packets, and at the CPU usage of all nodes.")
	}
	if r.MemoryFull {
		w.problem("memory", who, fmt.Sprintf("%s has no capacity for new keys of the limit %q.", name, r.Flooded),
			"Find the client that sends so many keys, or raise max_memory. You may also need to raise max_keys.")
	}
	if r.StateFailures > 0 {
		w.problem("state", who, fmt.Sprintf("%s could not write its state %d times since it started.",
			name, r.StateFailures),
			"The node's log says why. Check the free space and the permissions of state_dir, then restart the node.")
	}
	if r.Panics > 0 {
		w.problem("panics", who, fmt.Sprintf("%s has recovered from %s since it started.",
			name, display.Plural(r.Panics, "panic")),
			"This is a bug. Report it with the stack from the node's log, then restart the node.")
	}
	if r.HandoffsLost > 0 {
		w.note("handoffs", who, fmt.Sprintf("%s has needed over a minute to hand off %s since it started.",
			name, display.Plural(r.HandoffsLost, "partition")),
			"Their keys may have lost usage. Look for findings about members and packets.")
	}
	if r.UnusedOverrides > 0 {
		w.note("overrides", who, fmt.Sprintf("%s has %s without effect.",
			name, display.Plural(r.UnusedOverrides, "override")),
			"`jatah override list` says why. Set them again, or remove them.")
	}
	for _, f := range r.Findings {
		f.Nodes = who
		w.out = append(w.out, f)
	}
}
