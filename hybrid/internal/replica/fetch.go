package replica

import (
	"strings"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// A partition is closed until its new owner has received the whole handoff. A handoff of many keys takes seconds, which
// is too long for a request to wait. So the new owner fetches the record of each requested key from the former owner,
// the source. The source replies only if it has stopped deciding and no member has newer records. The same two facts
// open a whole partition, so the new owner may decide for that one key.
//
// The new owner replicates its changes of fetched keys without waiting for the handoff. It replicates all other records
// only once the partition is open, because the backup is often the former owner, which would hand them off again.

// KindFetch is the first field of a message for Store.ServeFetch.
const KindFetch = 'G'

const (
	// maxFetched bounds the fetched keys of one partition. Further keys wait for the handoff.
	maxFetched = 4096
	// fetchWindow is the number of fetches that may be in flight. Their replies fit a socket buffer.
	fetchWindow = 256
)

// fetches tracks the keys that the owner of a closed partition has fetched. The zero value fetches nothing.
type fetches struct {
	source  string              // the former owner; "" if there is none to ask
	arrived map[recordName]bool // true once its reply has arrived, false while its fetch is in flight
	lostAt  clock.Instant       // when the partition lost records, according to the source; 0 if none are missing
}

// inUse reports whether the owner decides for some keys of the closed partition, or is about to.
func (f *fetches) inUse() bool { return len(f.arrived) > 0 }

// has reports whether the fetch of a key has succeeded, even if the source had no record.
func (f *fetches) has(table, key string) bool {
	return f.inUse() && f.arrived[recordName{table, key}]
}

// DecidesEarly reports whether this node may decide for a key although its partition is closed. The caller has locked
// the partition, and must call NoteEarlyChange if the record changes. confirmed means that the change must survive a
// crash.
func (s *Store) DecidesEarly(p *Partition, now clock.Instant, table, key string, confirmed bool) bool {
	if !p.fetches.has(table, key) || !s.Leased(now) || p.early.full() {
		return false
	}
	// A change that must survive a crash is made early only if the source is the backup. Suppose that a third member is
	// the backup and stores the change, and that this node then crashes during the handoff. The next owner may open the
	// partition as soon as it has the source's records, which lack the change.
	sourceIsBackup := p.to != nil && p.to.member.Name == p.fetches.source
	return sourceIsBackup || !confirmed
}

// Fetch asks the former owner for the record of a key. It does nothing unless the partition waits for a handoff.
func (s *Store) Fetch(now clock.Instant, partition int, table, key string) {
	p, _ := s.Lock(partition, now)
	source, view, writer := p.fetches.source, p.view, p.writerID
	begun := s.beginFetch(p, table, key)
	p.Unlock()
	if !begun {
		return
	}
	var w wire.Writer
	writeHeader(&w, KindFetch, now, view)
	group := w.Begin()
	w.Uint(uint64(partition))
	w.String(table)
	w.String(key)
	w.End(group)
	id := recordName{table, strings.Clone(key)}
	s.cfg.Send(source, w.Bytes(), false, func(reply []byte) { s.finishFetch(p, writer, id, reply) })
}

// beginFetch marks a fetch as in flight. It returns false if none is needed, or if a bound has been reached.
func (s *Store) beginFetch(p *Partition, table, key string) bool {
	f := &p.fetches
	if f.source == "" || len(f.arrived) >= maxFetched || s.fetching.Load() >= fetchWindow {
		return false
	}
	if _, requested := f.arrived[recordName{table, key}]; requested {
		return false
	}
	f.arrived[recordName{table, strings.Clone(key)}] = false
	s.fetching.Add(1)
	return true
}

// ServeFetch handles a message from Fetch whose kind has already been read. The reply is empty unless this node is
// handing off the newest records. Otherwise it has a header, the end marker that would close the whole handoff, and the
// record if there is one.
//
// The reply allows the new owner to decide for the key, so this node must have stopped, which having the same view
// proves. From then on the new owner may have changes that are missing here. keyFetched remembers that, so that this
// node does not claim the newest records if the partition moves on to a third member.
func (s *Store) ServeFetch(now clock.Instant, in *wire.Reader) (reply []byte) {
	_, view := readHeader(in)
	defer in.End(in.Begin())
	partition, table, key := in.Uint(), in.View(), in.View()
	if partition >= uint64(len(s.parts)) {
		in.Fail(errNoPartition)
	}
	if in.Err() != nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p, _ := s.Lock(int(partition), now)
	defer p.Unlock()
	if p.view != view || !p.handoff.newest() {
		return nil
	}
	p.keyFetched()
	e := newUnboundedEncoder(now)
	writeHeader(&e.Writer, KindFetch, now, view)
	e.end(true, p.lostAt, p.history, true)
	var r Record
	if p.Get(table, key, &r) {
		e.record(&r)
	}
	return e.Bytes()
}

// fetched is the content of a reply of ServeFetch.
type fetched struct {
	view    ViewID
	lostAt  clock.Instant
	history history
	record  *Record // nil: the source has none
}

// readFetched reads a reply of ServeFetch. ok is false for any other bytes, and if the source may lack records.
func (s *Store) readFetched(now clock.Instant, from string, reply []byte) (f fetched, ok bool) {
	in := decoder{Reader: new(wire.Reader)}
	in.Reset(reply)
	if in.Uint() != KindFetch {
		return f, false
	}
	var sent clock.Instant
	sent, f.view = readHeader(in.Reader)
	in.at = s.cfg.LocalTime(from, sent, now)
	for in.More() && in.Err() == nil {
		item := in.Begin()
		switch tag := in.Uint(); {
		case tag == tagEnd:
			ok, f.lostAt, f.history = in.end()
		case tag >= tagRecord:
			f.record = new(Record)
			in.record(tag, f.record)
		}
		in.End(item)
	}
	return f, ok && in.Err() == nil
}

// finishFetch handles the reply to a fetch. writer is the partition's writerID at the start of the fetch, and differs
// now if this node has lost and regained the partition. After a failure, the next request for the key fetches again.
//
// The reply races with the handoff and with new views. If the partition has opened or changed its owner meanwhile, the
// reply is ignored. Otherwise the record is merged, because the handoff may have brought it too. A reply without a
// record also succeeds: the source has the newest records, so the key is not in use.
func (s *Store) finishFetch(p *Partition, writer uint32, id recordName, reply []byte) {
	s.fetching.Add(-1)
	now := s.cfg.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writerID != writer || !p.fetches.inUse() {
		return
	}
	f, ok := s.readFetched(now, p.fetches.source, reply)
	if !ok || f.view != p.view {
		delete(p.fetches.arrived, id)
		return
	}
	if f.record != nil {
		s.put(p, now, f.record, new(Record))
	}
	// A snapshot from a state file that waits to be merged may have usage of this key that the source has not seen.
	h := f.history.with(p.history...)
	for _, snap := range p.restored {
		//jatah:mutant fetch-merges-state-file
		if snap.awaited() && !h.includes(snap.history) {
			s.mergeKey(p, now, snap, id, h)
			h = h.with(snap.history...)
		}
	}
	p.fetches.arrived[id] = true
	p.fetches.lostAt = f.lostAt
}
