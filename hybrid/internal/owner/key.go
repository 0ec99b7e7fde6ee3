package owner

import (
	"math"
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
	now     int64          // never before the record's last change
	record  replica.Record // as it was read
	changed bool           // the record must be written back
	spent   int64          // tokens that this request has added
	recalls []Recall       // for the caller of Decide
	buffer  []byte         // kept for its memory

	withheld        int64 // tokens that stay back for the standing credit of other nodes
	lowBalanceUntil int64 // the key stays on the list of near keys until then; 0: not known

	// The fields from here on are in the record: see record.go.
	policy          *Policy
	state           bucket.State
	permits         permits   // in the place of state
	fullAt          int64     // when the key was last full
	idle            int64     // for how long it was full before that, up to maxIdle
	resetAt         int64     // of the last reset in a cluster; 0: none
	versions        []version // see merge.go
	receipts        []receipt // see standing.go
	grants          []grant   // see credit.go
	noGrantUntil    int64     // nobody gets credit before
	overloadedUntil int64     // the key counts as overloaded before
	reservations              // see reservation.go
}

var keys = sync.Pool{New: func() any { return new(key) }}

func (o *Owner) newKey(now int64) *key {
	k := keys.Get().(*key)
	k.owner, k.now = o, now
	k.clear()
	return k
}

// clear makes k a full key without a record. The lists keep their memory.
func (k *key) clear() {
	k.record.Rule = ""
	k.record.Updated, k.record.Expires = 0, 0
	k.changed = false
	k.spent = 0
	k.recalls = nil
	k.withheld = 0
	k.lowBalanceUntil = 0

	k.state = bucket.State{Updated: k.now, Data: k.state.Data[:0]}
	k.permits = k.permits[:0]
	k.clearHistory()
	k.versions = k.versions[:0]
	k.receipts = k.receipts[:0]
	k.grants = k.grants[:0]
	k.noGrantUntil, k.overloadedUntil = 0, 0
	k.clearReservations()
}

// forgetPast drops what only late charges and merges need.
func (k *key) clearHistory() {
	k.fullAt = k.now
	k.idle = maxIdle
	k.resetAt = 0
}

// hasRecord says that the key was read from a record.
func (k *key) hasRecord() bool { return k.record.Rule != "" }

func (k *key) free() { keys.Put(k) }

// after returns the time in d from now, without overflow.
func (k *key) after(d time.Duration) int64 { return k.now + int64(min(d, math.MaxInt64/2)) }

// store writes the key back. It returns false if a new key finds no room.
func (k *key) store(p *replica.Partition, limit, name string, reset time.Duration, force bool) bool {
	expires := max(k.after(reset), k.retainUntil)
	for i := range k.grants {
		expires = max(expires, k.grants[i].ends)
	}
	epoch, serial := p.Write()
	if inCluster := epoch != 0; inCluster {
		k.noteChange(epoch, serial)
		// The record outlives its older copies. Otherwise one of them could undo a reset or a refund.
		expires = max(expires, k.record.Expires)
	} else {
		k.versions = k.versions[:0]
		if !k.policy.Permits { // permits count their times from fullAt
			k.clearHistory() // this saves bytes
		}
	}
	for len(k.receipts) > 0 && k.now > k.receipts[0].at+SettleWithin {
		k.receipts = slices.Delete(k.receipts, 0, 1)
	}
	if expires <= k.now {
		p.Delete(limit, name)
		return true
	}
	k.buffer = k.encode(k.buffer[:0])
	if k.record.Rule == k.policy.Text {
		if inPlace := p.Rewrite(k.now, expires, k.buffer); inPlace {
			return true
		}
	}
	if isNew := k.record.Rule == ""; isNew && limit == budget.ThrottleTable && !force {
		if !k.owner.cfg.ThrottleFits(p.ID(), len(name)+len(k.buffer), k.now) {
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
