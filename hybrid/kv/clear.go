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

// clearedMeanwhile reports whether another operation has cleared a space since Begin, which invalidates the reads.
func (r *Records) clearedMeanwhile() bool { return r.store.Clearings(r.first) != r.clearings }

func (r *Records) clearHeld() {
	if len(r.cleared) == 0 {
		return
	}
	var tables []string
	for _, space := range r.cleared {
		tables = append(tables, tableOf(space))
	}
	for _, p := range r.held[:r.count] {
		r.store.ClearSpaces(p, r.now, tables)
	}
}

// AwaitClear notifies the other nodes of the spaces that Commit has cleared, and waits until the backup, even a new
// one, and the state file have the change. It returns false on a timeout, or if the file cannot be written.
// A crash may then undo Clear.
func (r *Records) AwaitClear() (durable bool) {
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
		r.v.broadcast(clearMessage(space, r.first, r.count))
		r.v.forgetThrottlesIn(space, r.first, r.count)
	}
	if !r.replicated() {
		return r.v.saveClear() == nil
	}
	for _, space := range r.cleared {
		for i := range r.count {
			r.store.ConfirmClearing(r.first+i, tableOf(space), confirm)
		}
	}
	r.store.Flush(r.v.cfg.Now())
	select {
	case <-confirmed:
		return r.v.saveClear() == nil
	case <-time.After(time.Duration(3 * r.v.cfg.Lease)):
		return false
	}
}
