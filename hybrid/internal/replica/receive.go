package replica

import (
	"errors"

	"github.com/jatah-io/jatah/internal/wire"
)

// The replies to a message, in msgpack: true and false. The numbers of refused partitions follow a true.
const taken, notTaken = "\xc3", "\xc2"

// Receive takes in a message, of which the kind has been read. ownTime converts a time of the sender's clock.
// Records are taken only from a member with the same table, so both sides agree on their roles.
func (s *Store) Receive(now int64, from string, r *wire.Reader, ownTime func(int64) int64) (reply []byte) {
	sent := r.Int()
	d := decoder{Reader: r, at: ownTime(sent)}
	table := TableID{r.Uint(), r.Uint()}
	var p *Partition
	var record, scratch Record
	var answer wire.Writer
	answer.Bool(true)
	agreed, refused := table != TableID{}, false
	withRole := func(f func()) {
		s.mu.Lock()
		defer s.mu.Unlock()
		agreed = p.under(table, f)
	}
	for agreed && r.More() && r.Err() == nil {
		tag, id := r.Uint(), int64(offer)
		if tag == tagPartition {
			id = r.Int()
		}
		switch {
		case id >= 0 && id < int64(len(s.parts)):
			p, refused = &s.parts[id], false
			withRole(func() { s.beginSection(p, now, position{table.Version, sent}, d.at) })
		case p != nil && id == drop:
			name := r.View()
			agreed = p.under(table, func() {
				if !p.open {
					p.Drop(name)
				}
			})
		case p == nil, id != offer:
			r.Fail(errors.New("replica: no such partition"))
		case tag == tagPartition:
			withRole(func() { refused = s.refuses(p) })
			if refused {
				answer.Int(int64(p.id))
			}
		case tag == tagEnd:
			newest, lostAt := d.end()
			h := readHistory(r, d.at)
			if r.Err() == nil && !refused {
				withRole(func() { s.gotAll(p, from, newest, lostAt, h) })
			}
		case d.record(tag, &record) && !refused: // without s.mu, or the lease would wait for large messages
			agreed = p.under(table, func() { s.put(p, now, &record, &scratch) })
		}
	}
	if !agreed || r.Err() != nil {
		return []byte(notTaken)
	}
	return answer.Bytes()
}

// beginSection notes that records of a partition arrive. They were sent at a position, which was at the time sentAt.
func (s *Store) beginSection(p *Partition, now int64, sent position, sentAt int64) {
	p.backup = !p.owned
	if p.owned {
		s.movedAt = now
	}
	if p.backup && p.current {
		p.history.advance(p.table.Cluster, sent, sentAt)
	}
}

// refuses says that this node does not take a whole partition, because it would grow beyond its size.
// The sender is the owner, or it leaves. Without state files, the keys of a node that leaves have no other place.
func (s *Store) refuses(p *Partition) bool {
	if p.owned && s.cfg.Ending() {
		return true
	}
	keptElsewhere := !p.current
	if p.owned {
		keptElsewhere = s.cfg.Saves
	}
	if !keptElsewhere || !s.beyondBound(s.cfg.Budget.Bytes()) {
		return false
	}
	s.Refused.Add(1)
	return true
}

// under runs f with the partition locked, if the partition has its role from that table.
func (p *Partition) under(table TableID, f func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.table == table {
		f()
	}
	return p.table == table
}
