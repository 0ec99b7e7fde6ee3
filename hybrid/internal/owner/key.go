package owner

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
)

// key is the record of one key, unpacked for the time of one request.
type key struct {
	owner   *Owner
	now     int64
	record  replica.Record // as it was read
	changed bool
	spent   int64 // tokens that this request has added
	recalls []Recall
	buffer  []byte

	kept        int64 // tokens that stay back for the standing credit of other nodes
	listedUntil int64 // the key stays on the list of near keys until then; 0: not known

	policy       *Policy
	state        bucket.State
	permits      permits // in the place of state
	fullAt       int64   // when the key was last full
	idle         int64   // for how long it was full before that, up to maxIdle
	resetAt      int64   // of the last reset in a cluster; 0: none
	surplus      surplus
	versions     []version
	receipts     []receipt
	marks        []mark
	grants       []grant
	calmUntil    int64 // nobody gets credit before
	refusedUntil int64 // the key counts as overloaded before
}

var keys = sync.Pool{New: func() any { return new(key) }}

func (o *Owner) newKey(now int64) *key {
	k := keys.Get().(*key)
	k.owner, k.now = o, now
	k.clear()
	return k
}

func (k *key) clear() {
	k.record.Rule, k.record.Updated, k.record.Expires = "", 0, 0
	k.changed, k.spent, k.recalls = false, 0, nil
	k.kept, k.listedUntil, k.resetAt = 0, 0, 0
	k.surplus = surplus{}
	k.idle, k.receipts = maxIdle, k.receipts[:0]
	k.state, k.permits = bucket.State{Updated: k.now, Data: k.state.Data[:0]}, k.permits[:0]
	k.versions, k.marks, k.grants = k.versions[:0], k.marks[:0], k.grants[:0]
	k.fullAt, k.calmUntil, k.refusedUntil = k.now, 0, 0
}

func (k *key) free() { keys.Put(k) }

// after returns the time in d from now, without overflow.
func (k *key) after(d time.Duration) int64 { return k.now + int64(min(d, math.MaxInt64/2)) }

// store writes the key back. It returns false if a new key finds no room.
func (k *key) store(p *replica.Partition, limit, name string, reset time.Duration, force bool) bool {
	expires, hasMarks := k.after(reset), k.keepMarks()
	for i := range k.grants {
		expires = max(expires, k.grants[i].ends)
	}
	if tenure, serial := p.Write(); tenure != 0 {
		k.count(tenure, serial)
		// The record outlives its older copies. Otherwise one of them could undo a reset or a refund.
		expires = max(expires, k.record.Expires)
	} else if k.versions = k.versions[:0]; !k.policy.Permits {
		k.fullAt, k.idle, k.resetAt = k.now, maxIdle, 0 // only late charges and merges need them, and this saves bytes
		k.surplus = surplus{}
	}
	for len(k.receipts) > 0 && k.now > k.receipts[0].at+SettleWithin {
		k.receipts = slices.Delete(k.receipts, 0, 1)
	}
	if expires <= k.now && !hasMarks {
		p.Delete(limit, name)
		return true
	}
	if k.record.Rule == "" {
		k.restoreMarks(p.ID())
	}
	k.buffer = k.encode(k.buffer[:0])
	if k.record.Rule == k.policy.Text && p.Rewrite(k.now, expires, k.buffer) {
		return true
	}
	if isNew := k.record.Rule == ""; isNew && limit == budget.ThrottleTable && !force {
		if !k.owner.cfg.RoomForThrottle(p.ID(), len(name)+len(k.buffer), k.now) {
			return false
		}
		force = true // throttles have some room even if the limits have taken all
	}
	if b := k.owner.budget; b != nil && b.Bytes() >= b.MaxBytes() { // a known key is always stored, but need not grow
		k.state = k.policy.Rule.Shrink(k.state)
		k.buffer = k.encode(k.buffer[:0])
	}
	return p.Put(&replica.Record{Table: limit, Key: name, Rule: k.policy.Text,
		Updated: k.now, Expires: expires, Data: k.buffer}, force)
}

// encode appends the data of the record: varints, and then the rule's own bytes.
// Times are counted from Record.Updated, so the bytes mean the same on every node.
func (k *key) encode(b []byte) []byte {
	lists := len(k.grants) + len(k.marks) + len(k.versions) + len(k.receipts)
	if lists == 0 && k.fullAt == k.now && k.state.Updated == k.now {
		b = append(b, bare)
	} else {
		b = k.encodeHead(b)
	}
	if k.policy.Permits {
		return append(b, k.permits...)
	}
	return append(b, k.state.Data...)
}

// bare stands for varints that are all 0, as those of a node alone usually are. It is the varint -1.
const bare = 1

// standingHead is a varint that begins the head of a key with standing credit. The idle time and the receipts follow.
const standingHead = -2

// resetHead is a varint that begins the head of a key that was reset. The time of the reset follows.
const resetHead = -3

// surplusHead is a varint that begins the head of a key with a surplus. Its tokens and its time follow.
const surplusHead = -4

// stretchHead is a varint that begins the head of a key whose marks are written with their stretch.
const stretchHead = -5

// usedHead is a varint that begins the head of a key whose marks are written with their used tokens.
const usedHead = -6

func (k *key) encodeHead(b []byte) []byte {
	put := func(numbers ...int64) {
		for _, n := range numbers {
			b = binary.AppendVarint(b, n)
		}
	}
	if k.surplus.tokens > 0 {
		put(surplusHead, k.surplus.tokens, k.surplus.since-k.now)
	}
	hasStretch := slices.ContainsFunc(k.marks, func(m mark) bool { return m.stretch != 0 })
	if hasStretch {
		put(stretchHead)
	}
	hasUsed := slices.ContainsFunc(k.marks, func(m mark) bool { return m.used != nil })
	if hasUsed {
		put(usedHead)
	}
	if k.resetAt != 0 {
		put(resetHead, k.resetAt-k.now)
	}
	if len(k.receipts) > 0 || k.idle != maxIdle {
		put(standingHead, maxIdle-k.idle, int64(len(k.receipts)))
		for _, x := range k.receipts {
			put(int64(x.holder), int64(x.account), x.total, x.at-k.now)
		}
	}
	counts := (len(k.grants)*(maxMarks+1)+len(k.marks))*(maxVersions+1) + len(k.versions)
	put(int64(counts), k.fullAt-k.now, k.state.Updated-k.now)
	for _, v := range k.versions {
		put(int64(v.tenure), int64(v.serial), v.spent, v.first-k.now, v.at-k.now)
	}
	for _, m := range k.marks {
		put(m.at-k.now, m.refilledAt-k.now, m.until-k.now)
		if hasStretch {
			put(int64(bits.ReverseBytes64(math.Float64bits(m.stretch)))) // round numbers are short then, as in gob
		}
		if hasUsed {
			put(int64(len(m.used)))
			put(m.used...)
		}
	}
	if len(k.grants) > 0 {
		put(max(0, k.calmUntil-k.now), max(0, k.refusedUntil-k.now))
	}
	for _, g := range k.grants {
		put(int64(g.holder), int64(g.id), g.granted, g.used, g.returned, g.recounted, g.ends-k.now, int64(g.state))
		if g.state == recalled {
			put(g.recalledAt - k.now)
		}
	}
	return b
}

// decode unpacks k.record, and parses its policy unless they equal likely. A damaged record counts as none.
func (k *key) decode(likely *Policy) (ok bool) {
	b, at, ok := k.record.Data, k.record.Updated, true
	k.now = max(k.now, at) // another goroutine may have read the clock later, and got the lock earlier
	if len(b) > 0 && b[0] == bare {
		b, k.fullAt, k.state.Updated = b[1:], at, at
	} else {
		b, ok = k.decodeHead(b, at)
	}
	k.policy = likely
	if likely == nil || likely.Text != k.record.Rule {
		k.policy, _ = parse(k.record.Rule)
	}
	switch {
	case !ok || k.policy == nil:
		k.clear()
		return false
	case k.policy.Permits:
		k.permits = append(k.permits, b[:len(b)-len(b)%permitSize]...)
	default:
		k.state.Data = append(k.state.Data, b...)
	}
	return true
}

func (k *key) decodeHead(b []byte, at int64) (rest []byte, ok bool) {
	ok = true
	get := func() int64 {
		n, size := binary.Varint(b)
		b, ok = b[max(0, size):], ok && size > 0
		return n
	}
	counts := get()
	if counts == surplusHead {
		k.surplus = surplus{max(0, get()), at + get()}
		counts = get()
	}
	hasStretch := counts == stretchHead
	if hasStretch {
		counts = get()
	}
	hasUsed := counts == usedHead
	if hasUsed {
		counts = get()
	}
	if counts == resetHead {
		k.resetAt = at + get()
		counts = get()
	}
	if counts == standingHead {
		k.idle = maxIdle - min(max(0, get()), maxIdle)
		for n := get(); n > 0 && ok; n-- {
			k.receipts = append(k.receipts, receipt{uint64(get()), uint64(get()), get(), at + get()})
		}
		counts = get()
	}
	k.fullAt, k.state.Updated = at+get(), at+get()
	for range counts % (maxVersions + 1) {
		k.versions = append(k.versions, version{uint32(get()), uint64(get()), get(), at + get(), at + get()})
	}
	counts /= maxVersions + 1
	for range counts % (maxMarks + 1) {
		m := mark{at: at + get(), refilledAt: at + get(), until: at + get()}
		if hasStretch {
			m.stretch = math.Float64frombits(bits.ReverseBytes64(uint64(get())))
		}
		if hasUsed {
			for n := get(); n > 0 && ok; n-- {
				m.used = append(m.used, get())
			}
		}
		k.marks = append(k.marks, m)
	}
	counts /= maxMarks + 1
	if counts > 0 {
		k.calmUntil, k.refusedUntil = at+get(), at+get()
	}
	for ; counts > 0 && ok; counts-- {
		g := grant{holder: uint64(get()), id: uint64(get()), granted: get(), used: get(), returned: get(),
			recounted: get(), ends: at + get(), state: grantState(get())}
		if g.state == recalled {
			g.recalledAt = at + get()
		}
		k.grants = append(k.grants, g)
	}
	return b, ok
}
