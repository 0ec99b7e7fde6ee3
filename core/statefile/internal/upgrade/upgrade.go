// Package upgrade rewrites the payload of a former release's file in the current format, so that the engine and the
// register know only that format.
//
// A state file is taken apart into records, each record passes through the steps from its version on, and the records
// are put together again. The result depends only on the payload, so a file that is read twice is recognized.
//
// To change a format, raise its version in package statefile, add a step here, and keep files that the last release has
// written for the tests. Never change a step that was released.
package upgrade

import "io"

// Losses counts what a file had that has no counterpart any more, by a description for the log.
type Losses map[string]int

// A step rewrites a record of one version of the state file for the next version. It returns false to drop the record.
type step func(*record, Losses) bool

var steps = map[int]step{2: from2, 3: from3, 4: from4}

// ReadsState reports whether State can upgrade a state file of this version.
func ReadsState(version int) bool { return steps[version] != nil }

// State writes the snapshot of a former state file in the current format.
func State(version int, payload *io.SectionReader, to io.Writer, lost Losses) error {
	return rewriteSnapshot(payload, to, func(r *record) bool {
		for v := version; ReadsState(v); v++ {
			if keep := steps[v](r, lost); !keep {
				return false
			}
		}
		return true
	})
}
