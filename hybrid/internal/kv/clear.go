package kv

import (
	"sync/atomic"
	"time"
)

// Clear removes all values and throttles of a space that the operation covers.
// It takes effect in Commit, before the changes. Call AwaitClear after that.
func (r *Records) Clear(space int) {
	for i := range r.count {
		r.touch(r.first + i)
	}
	r.cleared = append(r.cleared, space)
}

// clearedMeanwhile says that another operation has cleared a space since Begin. What this one has read is then void.
func (r *Records) clearedMeanwhile() bool { return r.cfg.Store.Clearings(r.first) != r.clearings }

func (r *Records) clearHeld() {
	if len(r.cleared) == 0 {
		return
	}
	var tables []string
	for _, space := range r.cleared {
		tables = append(tables, TableOf(space))
	}
	for _, p := range r.held[:r.count] {
		r.cfg.Store.ClearSpaces(p, r.now, tables)
	}
}

// AwaitClear tells the other nodes of the spaces that Commit has cleared, and waits until the state file and the
// backup know of them. It waits through a change of the backup. It returns false if that has taken too long, or if the
// file cannot be written. A crash may then undo Clear.
func (r *Records) AwaitClear() (safe bool) {
	if len(r.cleared) == 0 {
		return true
	}
	var missing atomic.Int32
	missing.Store(int32(len(r.cleared) * r.count))
	confirmed := make(chan struct{})
	confirm := func() {
		if missing.Add(-1) == 0 {
			close(confirmed)
		}
	}
	for _, space := range r.cleared {
		r.cfg.Cleared(space, r.first, r.count)
	}
	if !r.hasCopies() {
		return r.cfg.Save() == nil
	}
	for _, space := range r.cleared {
		for i := range r.count {
			r.cfg.Store.ConfirmClearing(r.first+i, TableOf(space), confirm)
		}
	}
	r.cfg.Store.Flush(r.cfg.Now())
	select {
	case <-confirmed:
		return r.cfg.Save() == nil
	case <-time.After(time.Duration(3 * r.cfg.Lease)):
		return false
	}
}
