package hybrid

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/wire"
)

// ErrSnapshot is wrapped by every error about a malformed snapshot.
var ErrSnapshot = errors.New("jatah: not a snapshot")

// A snapshot consists of its version, a group with its time and placement, and the partitions of two stores. A reader
// ignores anything after them. The version changes only if an older release must not read the snapshot.
const snapshotVersion = 8

// placement holds the settings that determine the partition of a key.
type placement struct {
	partitions, seed uint64
	private          bool // see Engine.placesPrivately
	spread           bool // see Config.SpreadValues
}

func (e *Engine) placement() placement {
	return placement{
		partitions: uint64(e.cfg.partitions()), seed: e.cfg.Ring.Seed, private: e.alone(), spread: e.cfg.SpreadValues,
	}
}

// WriteSnapshot writes all records of this node for Restore, without blocking requests. wall is the wall-clock time.
func (e *Engine) WriteSnapshot(to io.Writer, wall time.Time) error {
	now, placement := e.Now(), e.placement()
	e.foldCells(now)
	var w wire.Writer
	w.Uint(snapshotVersion)
	head := w.Begin()
	w.Int(wall.UnixNano())
	w.Uint(placement.partitions)
	w.Uint(placement.seed)
	w.Bool(placement.private)
	w.Bool(placement.spread)
	w.End(head)
	if _, err := to.Write(w.Bytes()); err != nil {
		return err
	}
	if err := e.owner.Store.Save(now, to); err != nil {
		return err
	}
	return e.split.Store.Save(now, to)
}

// Restore loads the snapshot of an earlier process. wall is the wall-clock time. Keys refill for the time since the
// snapshot, which counts as zero if the clock has gone back. The shares of mode Split come from the first snapshot
// only. Any error wraps ErrSnapshot, and means that nothing was loaded.
func (e *Engine) Restore(wall time.Time, snapshot []byte) error {
	var in wire.Reader
	in.Reset(snapshot)
	now := e.Now()
	if version := in.Uint(); version != snapshotVersion {
		in.Fail(fmt.Errorf("version %d, this node understands %d", version, snapshotVersion))
	}
	head := in.Begin()
	writtenAt := in.Int()
	saved := placement{partitions: in.Uint(), seed: in.Uint(), private: in.Bool(), spread: in.Bool()}
	in.End(head)
	age := max(0, wall.UnixNano()-writtenAt)
	at := max(0, now-age) // of the snapshot, by the engine's clock
	partitions := int(min(saved.partitions, math.MaxInt32))
	owned := replica.ReadSnapshots(&in, at, partitions)
	shares := replica.ReadSnapshots(&in, at, partitions)
	if in.Err() != nil {
		return fmt.Errorf("%w: %w", ErrSnapshot, in.Err())
	}
	place := func(r *replica.Record) int {
		_, partition := e.place(r.Table, r.Key)
		return partition
	}
	if first := !e.restored.Swap(true); first {
		e.split.Store.RestoreRecords(now, shares, place, 0)
	}
	switch {
	case saved.private: // a standalone node has no history, so a checksum identifies its snapshots
		sum := sha256.Sum256(snapshot)
		e.owner.Store.RestoreRecords(now, owned, place, binary.LittleEndian.Uint64(sum[:]))
	case saved == e.placement():
		e.owner.Store.RestoreSnapshots(now, owned)
	default:
		e.owner.Store.RestoreRecords(now, owned, place, 0)
	}
	e.markActive()
	return nil
}

// Restoring reports whether restored records are still moving to their owners, and whether some wait for capacity.
func (e *Engine) Restoring() (moving, waiting bool) {
	m, w := e.owner.Store.Restoring()
	return m > 0, w > 0
}

// CanRestore reports whether this node has memory for another snapshot. Earlier ones are freed soon after delivery.
func (e *Engine) CanRestore() bool { return e.owner.Store.CanRestore() }

// Arrivals increases whenever this node receives whole partitions. Their senders drop them after 30 sync intervals, so
// the caller should write a snapshot before then.
func (e *Engine) Arrivals() uint64 { return e.owner.Store.Arrivals.Load() }
