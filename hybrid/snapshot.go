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

// ErrSnapshot is wrapped by every error about bytes that are not a snapshot.
var ErrSnapshot = errors.New("jatah: not a snapshot")

// A snapshot is its version, a group with its time and placement, and the copies of two stores. A reader ignores what
// follows them. The version changes only if an older build must not read the snapshot.
const snapshotVersion = 8

// placement is what decides the partition of a key.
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

// WriteSnapshot writes all records of this node, for Restore. wall is the time of day now. Requests go on meanwhile.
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

// Restore takes in the snapshot of an earlier process. wall is the time of day now. The time since the snapshot
// refills keys. A clock that went back counts as no time. The shares of mode split come from the first snapshot only.
// The error wraps ErrSnapshot, and then nothing was taken in.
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
	case saved.private: // a node alone has no history, so the checksum tells its snapshots apart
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

// Restoring says whether records of a snapshot are still on their way to their owners, and whether some wait for room.
func (e *Engine) Restoring() (moving, waiting bool) {
	m, w := e.owner.Store.Restoring()
	return m > 0, w > 0
}

// RoomForSnapshot says that this node holds little of earlier snapshots. It forgets them soon after their delivery.
func (e *Engine) CanRestore() bool { return e.owner.Store.CanRestore() }

// Arrivals grows whenever this node has got whole partitions. Their senders forget them after 30 sync intervals.
// So write a snapshot before that.
func (e *Engine) Arrivals() uint64 { return e.owner.Store.Arrivals.Load() }
