package replica

import (
	"errors"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// This file receives replication messages, at a backup or at the owner in a handoff. A message is a sequence of items.
// One item names a partition, and the following ones belong to that partition: its records, and three special items. A
// drop deletes the records of a table, that is, of one limit. An offer precedes the records of a whole partition, and
// lets a receiver that is short of memory reject them. An end marker says that the sender has sent all its records.

// result is the first field of a reply.
type result uint64

const (
	failed result = iota
	accepted
	nothingNew // only for a fragment of a snapshot from a state file: the owner has all its changes already
	noCapacity // only for such a fragment: the owner has no memory for the snapshot, or is shutting down
)

// response is the reply to a replication message or a fragment of a snapshot.
type response struct {
	Result   result
	Rejected []int // the partitions whose offers the receiver has rejected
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
func (s *Store) Receive(now clock.Instant, from string, r *wire.Reader) (reply []byte) {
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
	now        clock.Instant
	from       string
	view       ViewID        // the sender's membership view
	sent       clock.Instant // when the message left, by the sender's clock
	in         decoder
	rejections []int // the partitions whose offers this node has rejected

	p               *Partition // the partition that the next items belong to
	rejected        bool       // this node has rejected the offer of p, and skips its remaining items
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
	// Store records without Store.mu. The renewal of the lease can need that lock, and must not wait for a large message.
	return x.p.inView(x.view, x.store)
}

// store stores the record that was just read. The exception is a record that this node has already fetched from the
// same sender, ahead of the handoff: this node may have changed the key since then, and the sender has not.
func (x *receiver) store() {
	f := &x.p.fetches
	if x.from == f.source && f.has(x.record.Table, x.record.Key) {
		return
	}
	x.s.put(x.p, x.now, &x.record, &x.scratch)
}

// partitionItem handles an item with tagPartition, and returns false if the partition is in another view than the
// sender. id is the number of a partition, or one of the negative constants offer and drop.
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

// withRole runs f if the current partition is in the sender's view, and reports whether it was. It holds both the
// store's lock and the partition's, so f may change this node's role in the partition.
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

// receiveEnd handles an end marker: a member has sent all its records. newest says that no member has newer records
// than the sender. lostAt is when the partition lost records according to the sender, or 0. h is the sender's history,
// which lists the views whose changes its records include.
//
// At a backup, the marker means that it is now in sync, and can be promoted without a handoff. At a new owner it can
// prove two things, which may come from different members. If the sender is the former owner, that has stopped
// deciding, because it sent the marker under the new view. If the sender had the newest records, no others are worth
// waiting for. The partition opens for decisions only when both are known.
func (s *Store) receiveEnd(p *Partition, from string, newest bool, lostAt clock.Instant, h history) {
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

// rejects reports whether this node rejects the offer of a whole partition. A node that is over its capacity rejects
// the offer if the records are safe elsewhere. An offer to a backup comes from the owner, which keeps the records, so a
// backup rejects it unless it is in sync already. An offer to the owner comes from a leaving node, whose records are
// safe only if nodes have state files. An owner also rejects every offer while the whole cluster shuts down.
func (s *Store) rejects(p *Partition) bool {
	if p.state.owns() && s.cfg.ShuttingDown() {
		return true
	}
	b := s.cfg.Budget
	keptElsewhere, isFull := !p.state.upToDate(), beyondMargin(b.Bytes(), b.MaxBytes())
	if p.state.owns() {
		keptElsewhere, isFull = s.cfg.HasStateFiles, s.overCapacity(b.Bytes())
	}
	if !keptElsewhere || !isFull {
		return false
	}
	s.Rejected.Add(1)
	return true
}

// overCapacity reports whether an owner that uses this much memory should reject a whole partition. Only a limit that
// the operator has set makes it do so, because the keys of that partition have no usage meanwhile.
func (s *Store) overCapacity(bytes int64) bool {
	return beyondMargin(bytes, s.cfg.Budget.ChosenBytes())
}

// beyondMargin reports whether bytes exceed 125% of a memory limit. New keys stop at the limit, and the margin above it
// is for backups and for partitions that move.
func beyondMargin(bytes, limit int64) bool { return bytes-limit/4 > limit }

// inView runs f with the partition locked if the partition is in the given view, and reports whether it was.
func (p *Partition) inView(view ViewID, f func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.view == view {
		f()
	}
	return p.view == view
}
