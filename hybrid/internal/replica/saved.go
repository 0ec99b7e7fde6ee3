package replica

import (
	"cmp"
	"hash/maphash"
	"slices"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// A node without a cluster has no owner for its snapshots, but its fallback must know what the keys in them have spent.
// Decoding them into tables would double their memory, so a snapshot gets an index at its first lookup.

// snapshotIndex finds the records of a snapshot by their keys.
type snapshotIndex struct {
	places []recordPlace // sorted by hash
	names  []names
	merged map[recordName]bool // see Store.mergeKey
}

type recordPlace struct {
	hash   uint32
	names  uint32 // how many names the records before this one have introduced
	offset int
}

var indexSeed = maphash.MakeSeed()

func indexHash(table, key string) uint32 {
	return uint32(maphash.Comparable(indexSeed, recordName{table, key}))
}

func (snap *Snapshot) newIndex() *snapshotIndex {
	index, d := &snapshotIndex{merged: map[recordName]bool{}}, decoder{Reader: new(wire.Reader), at: snap.at}
	var r Record
	for d.Reset(snap.records); d.More(); {
		place := recordPlace{names: uint32(len(d.names)), offset: len(snap.records) - len(d.Unknown())}
		d.nextRecord(&r)
		place.hash = indexHash(r.Table, r.Key)
		index.places = append(index.places, place)
	}
	slices.SortFunc(index.places, func(a, b recordPlace) int { return cmp.Compare(a.hash, b.hash) })
	index.names = d.names
	return index
}

// Saved returns the records of a key in the snapshots, for as long as this node has had no membership view. They point
// into the snapshots.
//
// Until the first view, snapshots are added only under both locks and never leave, so the partition's lock suffices.
func (p *Partition) Saved(table, key string) (found []Record) {
	if p.view != (ViewID{}) {
		return nil
	}
	for _, snap := range p.restored {
		found = append(found, snap.find(table, key)...)
	}
	return found
}

// find returns the records of a key. The caller holds the partition's lock.
func (snap *restored) find(table, key string) (found []Record) {
	if snap.index == nil {
		snap.index = snap.newIndex()
	}
	places, hash := snap.index.places, indexHash(table, key)
	i, _ := slices.BinarySearchFunc(places, hash, func(p recordPlace, h uint32) int { return cmp.Compare(p.hash, h) })
	for ; i < len(places) && places[i].hash == hash; i++ {
		d := decoder{Reader: new(wire.Reader), at: snap.at, names: slices.Clip(snap.index.names[:places[i].names])}
		d.Reset(snap.records[places[i].offset:])
		var r Record
		if d.nextRecord(&r) && r.Table == table && r.Key == key {
			found = append(found, r)
		}
	}
	return found
}

// AddSaved makes a snapshot of records that no owner has, so that they reach the state file and, from there, their
// owner. origin is a unique ID, by which the owner recognizes the snapshot if it gets it twice.
func (s *Store) AddSaved(now clock.Instant, partition int, records []Record, origin uint64) {
	e := newUnboundedEncoder(now)
	for i := range records {
		e.record(&records[i])
	}
	h := history{{cluster: origin, since: now, until: now}}
	s.RestoreSnapshot(now, Snapshot{partition: partition, history: h, at: now, records: e.Bytes()})
}

// Predates reports whether this node has a history, which for each partition that it owns reaches back to before a
// time: the cluster has run since then, or has read the state file of one that did.
func (s *Store) Predates(t clock.Instant) bool {
	var older, newer bool
	s.each(func(p *Partition) {
		if slices.ContainsFunc(p.history, func(s span) bool { return s.since < t }) {
			older = true
		} else if p.state.owns() {
			newer = true
		}
	})
	return older && !newer
}

// Changes returns a number that differs from its earlier values once Save would write other records, other snapshots,
// or the histories of another view.
func (s *Store) Changes() (n uint64) {
	s.each(func(p *Partition) { n += uint64(p.Edits()) })
	s.mu.Lock()
	defer s.mu.Unlock()
	return n + s.rearranged
}
