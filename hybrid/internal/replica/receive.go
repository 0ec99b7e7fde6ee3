package replica

import (
	"errors"

	"github.com/jatah-io/jatah/internal/wire"
)

// result is the first field of a reply.
type result uint64

const (
	failed result = iota
	accepted
	nothingNew // only for a fragment of a snapshot
	noCapacity // likewise
)

// response is the reply to a replication message or a fragment of a snapshot.
type response struct {
	Result   result
	Rejected []int // partitions
}

func (res result) reply(rejected ...int) []byte { return wire.Marshal(response{res, rejected}) }

// readReply decodes a reply. A missing or malformed one counts as failed.
func readReply(reply []byte) (res result, rejected []int) {
	var r response
	if err := wire.Unmarshal(reply, &r); err != nil {
		return failed, nil
	}
	return r.Result, r.Rejected
}

// Receive handles a replication message whose kind has already been read. It fails unless the sender has the same view.
//
// Members adopt a view at different moments, and a message may be delayed. Without that check, an owner that has been
// replaced could overwrite newer records at the backup. A sender whose message fails keeps the records, and sends them
// again under the role that it has by then.
func (s *Store) Receive(now int64, from string, r *wire.Reader) (reply []byte) {
	sent, view := readHeader(r)
	in := decoder{Reader: r, at: s.cfg.LocalTime(from, sent, now)}
	x := receiver{s: s, now: now, from: from, view: view, sent: sent, in: in}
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
	sent       int64  // by the sender's clock
	in         decoder
	rejections []int // the partitions whose offers this node has rejected

	p               *Partition // that the next items belong to
	rejected        bool       // the remaining items of p are skipped
	record, scratch Record
}

var errNoPartition = errors.New("replica: no such partition")

// item handles the next item. It returns false if the item's partition is in another view than the sender.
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
		newest, lostAt, h := x.in.end()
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
	// Records are stored without Store.mu, or lease renewal would wait for large messages.
	return x.p.inView(x.view, x.store)
}

// store stores the record that was just read, unless it has been fetched: the key may have changed since then.
func (x *receiver) store() {
	f := &x.p.fetches
	if x.from == f.source && f.has(x.record.Table, x.record.Key) {
		return
	}
	x.s.put(x.p, x.now, &x.record, &x.scratch)
}

// partitionItem is item for tagPartition. id is the number of a partition, offer or drop.
func (x *receiver) partitionItem(id int64) (sameView bool) {
	switch {
	case id >= 0 && id < int64(len(x.s.parts)):
		x.p = &x.s.parts[id]
		x.rejected = false
		return x.withRole(x.beginSection)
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
	case id < drop: // an item from a newer release
		return true
	}
	x.in.Fail(errNoPartition)
	return true
}

// withRole is Partition.inView for a function that reads or changes the role.
func (x *receiver) withRole(f func()) bool {
	x.s.mu.Lock()
	defer x.s.mu.Unlock()
	return x.p.inView(x.view, f)
}

// beginSection notes that records of the current partition are arriving.
func (x *receiver) beginSection() {
	x.p.recordsArrive()
	if x.p.state.owns() {
		x.s.movedAt = x.now
	}
	if x.p.state == inSync {
		x.p.history.advance(x.view.Cluster, position{x.view.Epoch, x.sent}, x.in.at)
	}
}

// receiveEnd handles an end marker: a member has sent all its records. newest, lostAt and h are the sender's values.
//
// At a backup, the marker means that it is now in sync, and can be promoted without a handoff. At a new owner it can
// prove two things, which may come from different members. If the sender is the former owner, that has stopped
// deciding, because it sent the marker under the new view. If the sender had the newest records, no others are worth
// waiting for. The partition opens only when both are known.
func (s *Store) receiveEnd(p *Partition, from string, newest bool, lostAt int64, h history) {
	if p.merges() {
		h = p.history.with(h...)
	}
	p.history = h
	s.Arrivals.Add(1)
	// This node may be passing the partition on, to its backup or in a handoff. Only an end marker can tell that member
	// of the new history, or of the earlier lostAt.
	if p.state.owns() || lostAt < p.lostAt {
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

// rejects reports whether this node rejects the offer of a whole partition for lack of capacity. The sender is the
// owner or is leaving. Without state files, a leaving node's keys have nowhere else to go, so they are accepted.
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

// inView runs f with the partition locked if the partition is in the given view, and reports whether it was.
func (p *Partition) inView(view ViewID, f func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.view == view {
		f()
	}
	return p.view == view
}
