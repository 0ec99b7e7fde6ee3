package kv

import "time"

// Clear removes all values of a space.
// It takes effect in Commit, before the changes. Call AwaitClear after that.
func (r *Records) Clear(space int) {
	for i := range Partitions {
		r.touch(r.first + i)
	}
	r.cleared = append(r.cleared, space)
}

// AwaitClear waits until the backup, even a new one, and the state file know of the spaces that Commit has cleared.
// It returns false on a timeout, or if the file cannot be written. A crash may then undo Clear.
func (r *Records) AwaitClear() (durable bool) {
	if len(r.cleared) == 0 {
		return true
	}
	if r.replicated() && !r.replicateClear() {
		return false
	}
	save := r.v.save.Load()
	return save == nil || (*save)() == nil
}

// replicateClear waits until the backup has confirmed each cleared space in each partition.
func (r *Records) replicateClear() (confirmed bool) {
	confirmations := make(chan struct{}, len(r.cleared)*Partitions)
	for _, space := range r.cleared {
		for i := range Partitions {
			r.store.ConfirmClearing(r.first+i, tableOf(space), func() { confirmations <- struct{}{} })
		}
	}
	r.store.Flush(r.v.cfg.Now())
	timeout := time.After(time.Duration(3 * r.v.cfg.Lease))
	for range cap(confirmations) {
		select {
		case <-confirmations:
		case <-timeout:
			return false
		}
	}
	return true
}
