package hybrid

import (
	"errors"
	"fmt"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/wire"
)

// ErrSnapshot is wrapped by every error about bytes that are not a snapshot.
var ErrSnapshot = errors.New("jatah: not a snapshot")

const snapshotVersion = 4

// Snapshot returns all records of this node, for Restore. wall is the time of day now. Requests go on meanwhile.
// A node that leaves omits its backups, because their owners go on.
func (e *Engine) Snapshot(wall time.Time) []byte {
	now := e.Now()
	e.foldCells(now)
	var w wire.Writer
	w.Uint(snapshotVersion)
	w.Int(wall.UnixNano())
	w.Blob(e.owner.Store.Save(now, !e.leaving.Load()))
	w.Blob(e.split.Store.Save(now, true))
	return w.Bytes()
}

// Restore takes in the Snapshot of an earlier process. Call it before SetView and Run. wall is the time of day now.
// The time since the snapshot refills keys. A clock that went back counts as no time.
// The error wraps ErrSnapshot, and then nothing was taken in.
func (e *Engine) Restore(wall time.Time, snapshot []byte) error {
	var in wire.Reader
	in.Reset(snapshot)
	if v := in.Uint(); in.Err() == nil && v != snapshotVersion {
		return fmt.Errorf("%w: version %d, this node understands %d", ErrSnapshot, v, snapshotVersion)
	}
	now := e.Now()
	at := now - min(now, max(0, wall.UnixNano()-in.Int()))
	owned, shares, skip := in.Blob(), in.Blob(), func(*replica.Record) {}
	if err := errors.Join(in.Err(), replica.Read(owned, at, skip), replica.Read(shares, at, skip)); err != nil {
		return fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	e.owner.Restored = true
	into := func(s *replica.Store) func(*replica.Record) {
		return func(r *replica.Record) {
			_, partition := e.place(r.Table, r.Key)
			s.Restore(now, partition, r)
		}
	}
	return errors.Join(replica.Read(owned, at, into(e.owner.Store)), replica.Read(shares, at, into(e.split.Store)))
}
