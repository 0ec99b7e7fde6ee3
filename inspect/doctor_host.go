package inspect

import (
	"fmt"
	"time"
)

const (
	// maxClockOffset is how much clocks may differ. NTP keeps them within milliseconds.
	maxClockOffset = 500 * time.Millisecond
	// minClockStep is the smallest jump of a clock that is reported.
	minClockStep = time.Second
)

func (w *review) checkClock(name string, r *checkup) {
	if off := r.ahead.Abs() - r.uncertainty; off > maxClockOffset {
		word := "ahead of"
		if r.ahead < 0 {
			word = "behind"
		}
		w.problem("clock", []string{name}, fmt.Sprintf("The clock of %s is %v %s that of %s.",
			name, r.ahead.Abs().Round(10*time.Millisecond), word, w.asker),
			"Synchronize both clocks with NTP. Only clock and calendar windows are affected: "+
				"their starts differ by that much.")
	}
	if r.Step.Abs() > minClockStep {
		word := "forward"
		if r.Step < 0 {
			word = "back"
		}
		w.note("clock", []string{name},
			fmt.Sprintf("The clock of %s was set %s by %v since the node started, or the machine slept.",
				name, word, r.Step.Abs().Round(time.Millisecond)),
			"If the clock was wrong before, restart the node: its windows still follow the old clock.")
	}
}

// checkResources checks the buffers, files, memory and disk of a node.
func (w *review) checkResources(name string, r *checkup) {
	who := []string{name}
	const sysctl = "Set the sysctl net.core.rmem_max to the requested size (deploy/sysctl-jatah.conf) and " +
		"restart the node."
	if r.BufferGiven < r.BufferWanted {
		text := fmt.Sprintf("%s asked for a UDP receive buffer of %d KiB and got %d KiB",
			name, r.BufferWanted>>10, r.BufferGiven>>10)
		if r.BufferDrops > 0 {
			w.problem("buffer", who, fmt.Sprintf("%s; the kernel has dropped %d packets for it since it started.",
				text, r.BufferDrops), sysctl)
		} else {
			w.note("buffer", who, text+"; no packet has been dropped yet.",
				sysctl+" Small clusters do not need this.")
		}
	} else if r.BufferDrops > 0 {
		w.note("buffer", who, fmt.Sprintf("The kernel has dropped %d packets for %s since it started: "+
			"it did not read them in time.", r.BufferDrops, name), "If the number grows, give the node more CPU time.")
	}
	if r.FilesMax > 0 && r.Files > r.FilesMax/5*4 {
		w.problem("files", who, fmt.Sprintf("%s has %d files and connections open, of at most %d.", name, r.Files,
			r.FilesMax),
			"Raise LimitNOFILE of its service (ulimit -n), or find the client that keeps so many connections.")
	}
	w.checkMemory(name, r)
	if r.Asks > 1000 && r.AsksTimedOut > r.Asks/20 {
		w.note("asks", who, fmt.Sprintf("Owners answered %s too late for %d of %d requests since it started.",
			name, r.AsksTimedOut, r.Asks),
			"Packets are lost or owners are slow: look for findings about packets and buffers, "+
				"and at the processor time of all nodes.")
	}
	if r.StateFailures > 0 {
		w.problem("state", who, fmt.Sprintf("%s could not write its state %d times since it started.",
			name, r.StateFailures),
			"The node's log says why. Check the free space and the permissions of state_dir, then restart the node.")
	}
}

func (w *review) checkMemory(name string, r *checkup) {
	if r.MemoryMax == 0 {
		return
	}
	who := []string{name}
	// Go's limit leaves out the program's code, and what a flood allocates during one collection.
	margin := min(max(r.MemoryMax/10, 40<<20), r.MemoryMax/2)
	advised := fmt.Sprintf("Set GOMEMLIMIT in the node's environment somewhat below its memory limit: %dMiB.",
		(r.MemoryMax-margin)>>20)
	unset := fmt.Sprintf("%s is killed if it uses more than %d MiB, "+
		"but Go does not know this limit: GOMEMLIMIT is not set.", name, r.MemoryMax>>20)
	switch {
	case r.MemoryGo == 0 && r.MemoryUsed < r.MemoryMax/2:
		w.note("memory", who, unset, advised)
	case r.MemoryGo == 0:
		w.problem("memory", who, unset, advised)
	case r.MemoryGo > r.MemoryMax:
		w.problem("memory", who,
			fmt.Sprintf("GOMEMLIMIT of %s, %d MiB, is above its memory limit of %d MiB.",
				name, r.MemoryGo>>20, r.MemoryMax>>20), advised)
	}
	if r.MemoryUsed > r.MemoryMax/20*19 {
		w.problem("memory", who, fmt.Sprintf("%s uses %d MiB, and is killed if it exceeds %d MiB.",
			name, r.MemoryUsed>>20, r.MemoryMax>>20), "Give the node more memory, or set max_memory or max_keys.")
	}
}
