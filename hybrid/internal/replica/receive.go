package replica

import (
	"errors"

	"github.com/jatah-io/jatah/internal/wire"
)

// verdict is the first field of a reply.
type result uint64

const (
	failed result = iota
	accepted
	nothingNew // only for a fragment of a copy
	noCapacity // likewise
)

// reply returns a reply with the numbers of the refused partitions.
func (v result) reply(rejected ...int) []byte {
	var w wire.Writer
	group := w.Begin()
	w.Uint(uint64(v))
	w.Array(len(rejected))
	for _, id := range rejected {
		w.Int(int64(id))
	}
	w.End(group)
	return w.Bytes()
}

// readReply reads what verdict.reply wrote. Bad bytes count as notTaken.
func readReply(reply []byte) (v result, rejected []int) {
	var in wire.Reader
	in.Reset(reply)
	defer in.End(in.Begin())
	v = result(in.Uint())
	for range in.Array() {
		rejected = append(rejected, int(in.Int()))
	}
	if in.Err() != nil {
		return failed, nil
	}
	return v, rejected
}

// Receive takes in a message, of which the kind has been read. ownTime converts a time of the sender's clock.
// Records are taken only from a member with the same table, so both sides agree on their roles.
func (s *Store) Receive(now int64, from string, r *wire.Reader, localTime func(int64) int64) (reply []byte) {
	sent, table := readHeader(r)
	x := receiver{s: s, now: now, from: from, view: table, in: decoder{Reader: r, at: localTime(sent)}}
	x.sent = position{x.view.Epoch, sent}
	sameView := x.view != ViewID{}
	for sameView && r.More() && r.Err() == nil {
		sameView = x.item()
	}
	if !sameView || r.Err() != nil {
		return failed.reply()
	}
	return accepted.reply(x.rejections...)
}

// receiver reads the items of one message.
type receiver struct {
	s          *Store
	now        int64
	from       string
	view       ViewID // of the sender
	sent       position
	in         decoder
	rejections []int // the partitions that this node does not take

	p               *Partition // that the next items belong to
	rejected        bool       // this node does not take the further items of p
	record, scratch Record
}

var errNoPartition = errors.New("replica: no such partition")

// item takes in the next item. It returns false if the item's partition has its role from another table.
func (x *receiver) item() (sameView bool) {
	defer x.in.End(x.in.Begin())
	tag := x.in.Uint()
	switch {
	case tag == tagPartition:
		return x.partitionItem(x.in.Int())
	case x.p == nil:
		x.in.Fail(errNoPartition)
		return true
	case tag == tagEnd:
		newest, lostAt := x.in.end()
		h := readHistory(x.in.Reader, x.in.at)
		if x.in.Err() != nil || x.rejected {
			return true
		}
		return x.withRole(func() {
			x.s.receiveEnd(x.p, x.from, newest, lostAt, h)
			x.s.noteMove(x.p, x.now)
		})
	}
	valid := x.in.record(tag, &x.record)
	if !valid || x.rejected {
		return true
	}
	// Records are stored without Store.mu, or the lease would wait for large messages.
	return x.p.inView(x.view, x.store)
}

// store takes in the record that was just read, unless it was fetched. The key may have changed since then.
func (x *receiver) store() {
	f := &x.p.fetches
	if x.from == f.source && f.has(x.record.Table, x.record.Key) {
		return
	}
	x.s.put(x.p, x.now, &x.record, &x.scratch)
}

// partitionItem takes in an item with tagPartition, like item. id is the number of a partition, offer or drop.
func (x *receiver) partitionItem(id int64) (sameView bool) {
	switch {
	case id >= 0 && id < int64(len(x.s.parts)):
		x.p = &x.s.parts[id]
		x.rejected = false
		return x.withRole(func() { x.s.beginSection(x.p, x.now, x.sent, x.in.at) })
	case x.p != nil && id == drop:
		name := x.in.View()
		return x.p.inView(x.view, func() {
			if x.p.state != open {
				x.p.Drop(name)
			}
		})
	case x.p != nil && id == offer:
		sameView = x.withRole(func() { x.rejected = x.s.rejects(x.p) })
		if x.rejected {
			x.rejections = append(x.rejections, x.p.id)
		}
		return sameView
	case id < drop: // an item of a later version
		return true
	}
	x.in.Fail(errNoPartition)
	return true
}

// withRole is Partition.under for a function that reads or changes the role.
func (x *receiver) withRole(f func()) bool {
	x.s.mu.Lock()
	defer x.s.mu.Unlock()
	return x.p.inView(x.view, f)
}

// beginSection notes that records of a partition arrive. They were sent at a position, which was at the time sentAt.
func (s *Store) beginSection(p *Partition, now int64, sent position, sentAt int64) {
	p.recordsArrive()
	if p.state.owns() {
		s.movedAt = now
	}
	if p.state == inSync {
		p.history.advance(p.view.Cluster, sent, sentAt)
	}
}

// gotAll notes that a member has sent all its records of a partition. newest, lostAt and h are the sender's values.
func (s *Store) receiveEnd(p *Partition, from string, newest bool, lostAt int64, h history) {
	if p.merges() {
		h = p.history.with(h...)
	}
	p.history = h
	s.Arrivals.Add(1)
	if p.state.owns() || lostAt < p.lostAt { // this node's own receiver needs the new history, or the new lostAt
		p.resendEnd()
	}
	p.lostAt = min(p.lostAt, lostAt)
	if !p.state.owns() {
		p.recordsComplete()
		p.lineage = lineage{}
		return
	}
	if from == p.former {
		p.formerStopped()
	}
	if newest {
		p.recordsComplete()
	}
	p.update()
	s.HandoffsIn.Add(1)
	s.cfg.Wake()
}

// refuses says that this node does not take a whole partition, because it would grow beyond its size.
// The sender is the owner, or it leaves. Without state files, the keys of a node that leaves have no other place.
func (s *Store) rejects(p *Partition) bool {
	if p.state.owns() && s.cfg.ShuttingDown() {
		return true
	}
	keptElsewhere := !p.state.upToDate()
	if p.state.owns() {
		keptElsewhere = s.cfg.HasStateFiles
	}
	if !keptElsewhere || !s.overCapacity(s.cfg.Budget.Bytes()) {
		return false
	}
	s.Rejected.Add(1)
	return true
}

// under runs f with the partition locked, if the partition has its role from that table.
func (p *Partition) inView(table ViewID, f func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.view == table {
		f()
	}
	return p.view == table
}
