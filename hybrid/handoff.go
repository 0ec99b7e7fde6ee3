package hybrid

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// handOff is what a former owner sends a new one, reliably: the ledgers of the partitions that moved, as durations
// and amounts, never times. It is known by (incarnation, epoch) and applied to each partition once. With restore
// it holds the standby records of an owner that is gone.
type handOff struct {
	restore    bool
	id         uint64
	inc, epoch uint64
	outdated   bool    // the receiver must go on waiting: another member may know more
	table      tableID // by which the sender chose the receiver
	parts      bits    // told of completely
	copies     []copyOf
	tenures    map[int]tenure // by partition
	limits     []Spec         // the definitions that the copies need
	at         int64          // own clock: the moment that the copies describe; sent as an age
	sent       stamp          // of this attempt, by the sender's clock; without an epoch
	from       string         // not sent
}

// tenure is what a hand-off says of a partition as a whole. See partition.
type tenure struct {
	history, lineage uint64
	age              int64 // of the history, ns
	mergedAgo        int64 // ns
	lostFor          int64 // ns since lostAt, at least 1; 0: nothing is missing
}

// handing is a hand-off that has not been acknowledged.
type handing struct {
	to          *peer
	process     uint64 // of the receiver
	id          uint64
	msg         []byte
	at          int64    // see handOff
	since, next int64    // own clock: the first attempt, and the next one
	delivery    delivery // a member that has left meanwhile cannot acknowledge
	saved       bool     // records from a snapshot: not lost when this is given up
}

const (
	kindHandOff = 1
	kindRestore = 2

	// handOffBytes is about what one transfer holds; a partition is never divided.
	handOffBytes = 256 << 10
	// cheapHandOff is the size up to which a transfer is repeated while it runs. Larger repeats swamp a slow receiver.
	cheapHandOff = 16 << 10
)

func encodeHandOff(h *handOff) []byte {
	w := newWriter()
	w.u(version)
	if h.restore {
		w.u(kindRestore)
	} else {
		w.u(kindHandOff)
	}
	w.u(h.id)
	w.u(h.inc)
	w.u(h.epoch)
	w.flag(h.outdated)
	w.u(h.table.cluster)
	w.u(h.table.version)
	w.b(h.parts)
	w.copies(h.copies)
	for i := range h.copies {
		w.f(bound(h.copies[i].saved))
	}
	w.list(len(h.tenures))
	for _, part := range slices.Sorted(maps.Keys(h.tenures)) {
		t := h.tenures[part]
		w.u(uint64(part))
		w.u(t.history)
		w.u(t.lineage)
		w.i(t.age)
		w.i(t.mergedAgo)
		w.i(t.lostFor)
	}
	w.specs(h.limits)
	return w.buf
}

func decodeHandOff(b []byte) (*handOff, error) {
	r := newReader(b)
	if v := r.u(); r.err == nil && v != version {
		return nil, fmt.Errorf("%w: version %d, this node speaks %d", errMessage, v, version)
	}
	kind := r.u()
	if r.err == nil && kind != kindHandOff && kind != kindRestore {
		return nil, fmt.Errorf("%w: transfer of kind %d", errMessage, kind)
	}
	h := &handOff{restore: kind == kindRestore, id: r.u(), inc: r.u(), epoch: r.u(), outdated: r.flag(),
		table: tableID{r.u(), r.u()}, parts: r.b(), copies: r.copies(), tenures: map[int]tenure{}}
	for i := range h.copies {
		c := &h.copies[i]
		if c.saved = r.f(); !(c.saved >= 0 && c.saved < maxTokens) {
			r.fail(errBalance)
		}
	}
	for range r.list(5) {
		h.tenures[int(min(r.u(), 1<<20))] = tenure{history: r.u(), lineage: r.u(), age: r.age(),
			mergedAgo: r.age(), lostFor: r.age()}
	}
	if h.limits = r.specs(); r.left() > 0 {
		h.at = -r.age() // see tickHandOff
		h.sent = stamp{inc: r.u(), at: r.age()}
	}
	if r.err != nil {
		return nil, fmt.Errorf("%w: %w", errMessage, r.err)
	}
	return h, nil
}

// ReceiveTransfer takes in a message that a member sent with Network.Transfer.
func (e *Engine) ReceiveTransfer(now int64, from string, msg []byte) {
	if e.receiveForwarded(now, from, msg) || e.receiveDefinitions(now, from, msg) {
		return
	}
	e.takingIn.Lock()
	defer e.takingIn.Unlock()
	if isSaved(msg) {
		e.receiveSaved(now, from, msg)
		return
	}
	h, err := decodeHandOff(msg)
	if err != nil {
		e.stats.malformed.Add(1)
		e.log.Warn("hand-off dropped", "from", from, "err", err)
		return
	}
	e.mu.Lock()
	defer e.unlock()
	if e.self == nil || from == e.cfg.Node {
		return
	}
	arrived := now
	now = max(now, e.now()) // it may have waited behind other hand-offs
	e.awakeIfLate(now, 0)
	h.from, h.at = from, h.at+e.peer(from).ownTime(h.sent, arrived)
	for _, s := range h.limits {
		if !e.justRemoved(s.Name) {
			e.learn(s, from, now)
		}
	}
	e.takeIn(h, now)
	e.passOn(now)
	e.endWaits(now)
	e.acknowledge(now)
	e.send(e.peer(from), &message{handed: []uint64{h.id}}, now, false)
}

// takeIn applies a hand-off to the partitions that this node owns, and keeps it for the others.
func (e *Engine) takeIn(h *handOff, now int64) {
	// A node that is two tables behind was removed meanwhile. It must outdate its own ledgers before it merges others.
	table := idOf(e.status.Table)
	behind := h.table.cluster == table.cluster && h.table.version > table.version+1
	for i, part := range e.parts {
		switch {
		case !h.parts.has(i):
		case part.owned && !behind:
			e.applyHandOff(part, h, now)
		case h.restore || part.applied[h.inc] < h.epoch:
			// This node may own it in a moment: tables do not arrive everywhere at once.
			part.pending = append(slices.DeleteFunc(part.pending, func(o pendingHandOff) bool {
				return o.from == h.from && o.id == h.id
			}), pendingHandOff{h, now + pendingFor})
			e.pendings = true
		}
	}
}

// pendingHandOff is one that came before this node took the partition over.
type pendingHandOff struct {
	*handOff
	until int64
}

const (
	// pendingFor is how long it is kept: as long as tables may differ.
	pendingFor = int64(3 * time.Second)
	// handFor is how long a hand-off is sent again to a member that cannot be reached.
	handFor = int64(time.Minute)
)

// passOn sends pending hand-offs on to the present owners, if their senders went by an older table.
func (e *Engine) passOn(now int64) {
	if !e.pendings {
		return
	}
	var out handOffs
	e.pendings = false
	table := idOf(e.status.Table)
	for i, p := range e.parts {
		p.pending = slices.DeleteFunc(p.pending, func(h pendingHandOff) bool {
			if h.from != e.cfg.Node && (h.table.cluster != table.cluster || h.table.version >= table.version) {
				return h.until < now && !e.leaving // a node that leaves writes them into its state file
			}
			head := handOff{restore: h.restore, inc: h.inc, epoch: h.epoch, outdated: h.outdated, at: h.at}
			out.add(e, head, i, h.copiesIn(i), h.tenures[i])
			return true
		})
		e.pendings = e.pendings || len(p.pending) > 0
	}
	e.sendHandOffs(out, now)
}

// copiesIn returns the copies of one partition, which lie together.
func (h *handOff) copiesIn(part int) []copyOf {
	from := 0
	for from < len(h.copies) && h.copies[from].part != part {
		from++
	}
	to := from
	for to < len(h.copies) && h.copies[to].part == part {
		to++
	}
	return h.copies[from:to]
}

// handOffs packs partitions into few transfers.
type handOffs []*addressed

type addressed struct {
	*handOff
	to    *peer
	bytes int
}

// add puts a partition into a transfer with the given head, to its present owner.
func (out *handOffs) add(e *Engine, head handOff, part int, copies []copyOf, t tenure) {
	to := e.ownerOf(part)
	i := slices.IndexFunc(*out, func(h *addressed) bool {
		same := h.inc == head.inc && h.epoch == head.epoch && h.outdated == head.outdated && h.at == head.at
		return same && h.to == to && h.bytes <= handOffBytes
	})
	if i < 0 {
		head.parts, head.tenures = newBits(len(e.parts)), map[int]tenure{}
		i, *out = len(*out), append(*out, &addressed{handOff: &head, to: to})
	}
	h := (*out)[i]
	h.parts.set(part)
	h.tenures[part] = t
	h.copies = append(h.copies, copies...)
	for _, c := range copies {
		h.bytes += 40 + len(c.key) + len(c.limit) + len(c.state)
	}
}

func (e *Engine) sendHandOffs(out handOffs, now int64) {
	first := e.handSeq + 1
	for _, h := range out {
		if h.to == e.self {
			e.takeIn(h.handOff, now)
			continue
		}
		names := map[string]bool{}
		for i := range h.copies {
			names[h.copies[i].limit] = true
		}
		e.handSeq++
		h.id, h.table, h.limits = e.handSeq, idOf(e.status.Table), e.definitions(sorted(names))
		e.handing = append(e.handing,
			&handing{to: h.to, process: h.to.member, id: h.id, msg: encodeHandOff(h.handOff), at: h.at})
	}
	now = max(now, e.now()) // packing many keys takes time, which must not count as a wait for the receiver
	for _, h := range e.handing {
		if h.id >= first {
			h.since = now
		}
	}
	if len(out) > 0 {
		e.tickHandOff(now)
	}
}

// letGo hands partitions over to their new owners. From here on this node grants nothing of them.
func (e *Engine) letGo(lost []int, now int64) {
	var out handOffs
	for _, i := range lost {
		p := e.parts[i]
		if p.told() {
			t := tenure{history: p.history.id, lineage: p.lineage, age: max(0, now-p.history.began),
				mergedAgo: max(0, now-p.history.merged)}
			if p.lostAt != 0 {
				t.lostFor = max(1, now-p.lostAt)
			}
			copies := e.copyLedgers(p, now)
			out.add(e, handOff{inc: e.inc, epoch: e.ownEpoch, outdated: p.waiting, at: now}, i, copies, t)
			e.keepHanded(i, copies, !p.waiting, now)
		}
		e.unstoreAll(p)
		*p = partition{id: i, pending: p.pending, applied: p.applied}
	}
	e.stats.handOffsOut.Add(uint64(len(out)))
	e.sendHandOffs(out, now)
}

// copyLedgers is what is to be known of a partition's keys: all ledgers that are not full.
func (e *Engine) copyLedgers(p *partition, now int64) []copyOf {
	copies := make([]copyOf, 0, len(p.ledgers))
	for _, x := range p.ledgers {
		if x.isPermits() {
			continue // the holders tell the new owner themselves
		}
		c := e.copyOf(p, x, now)
		if c.full {
			continue
		}
		c.saved = x.saved
		c.entries = x.handedEntries(now, e.ttl) // the answer to a lender's last report may be on its way
		copies = append(copies, c)
	}
	sortCopies(copies)
	return copies
}

// copyOf describes a ledger for another node.
func (e *Engine) copyOf(p *partition, x *ledger, now int64) copyOf {
	x.refill(now)
	c := copyOf{part: p.id, limit: x.limit.spec.Name, plan: x.limit.plan, key: x.key, full: x.isFull(now),
		bal: bound(x.level(now)), cap: x.burst(), out: bound(x.outstanding()), busy: max(0, now-x.fullAt)}
	used := c.cap - c.bal
	if x.m != nil {
		c.state, used = x.m.State(nil), bucket.Taken(x.m)+c.out
	}
	c.spent = bound(min(x.spent, max(0, used)))
	return c
}

// handedEntries returns the entries that the next owner needs to settle with lenders, and those with a report that is
// younger than recent. Credit that was written off comes last, so that the receiver can tell it by copyOf.out.
func (l *ledger) handedEntries(now, recent int64) (entries []handedEntry) {
	for _, void := range []bool{false, true} {
		for _, x := range l.entries {
			if x.void == void && (x.unsettled(now) > 0 || !void && x.seen > now-recent) {
				entries = append(entries, handedEntry{x.lender, x.inc, generation{x.gen, x.g, x.c, x.r, x.u}})
			}
		}
	}
	return entries
}

// bound keeps a balance within what a message may say.
func bound(v float64) float64 { return max(-maxTokens+1, min(v, maxTokens-1)) }

// tickHandOff sends hand-offs again until they have arrived. Each attempt ends with its age and its time.
func (e *Engine) tickHandOff(now int64) {
	e.handing = slices.DeleteFunc(e.handing, func(h *handing) bool {
		switch {
		case h.saved && now > h.since+e.settle(): // its records wait for another attempt
			return true
		case now > h.since+handFor:
			e.stats.handOffsLost.Add(1)
			e.log.Warn("a hand-off did not arrive; the new owner of these keys goes on without it", "to", h.to.name)
			return true
		case now < h.next:
			return false
		case h.delivery.done.Load() && !h.saved:
			return true
		case h.delivery.running.Load() > 0 && len(h.msg) > cheapHandOff:
			return false
		}
		w := writer{slices.Clip(h.msg)}
		if !h.saved {
			w.i(max(0, now-h.at))
			w.u(e.inc)
			w.i(now)
		}
		h.next = now + max(3*e.tick, (now-h.since)/8)
		e.post(h.to.name, w.buf, &h.delivery)
		return false
	})
}

// takeBack ends the hand-offs to processes that are no members any more. passOn finds the next owners.
func (e *Engine) takeBack(c change, now int64) {
	e.handing = slices.DeleteFunc(e.handing, func(h *handing) bool {
		if h.to.member == h.process {
			return false
		}
		if back, err := decodeHandOff(h.msg); err == nil {
			back.from, back.at = e.cfg.Node, h.at
			// The receiver may have merged the ledgers, and may bring them back.
			// As a backup they are not charged again.
			back.restore = back.restore || c.crashed[h.to.name]
			e.takeIn(back, now)
		}
		return true
	})
}

func (e *Engine) handedOver(ids []uint64, now int64) {
	if len(ids) > 0 {
		e.handing = slices.DeleteFunc(e.handing, func(h *handing) bool { return slices.Contains(ids, h.id) })
		e.keptHandedOver(ids)
		e.acknowledge(now)
	}
}
