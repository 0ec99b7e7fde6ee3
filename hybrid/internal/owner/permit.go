package owner

import (
	"encoding/binary"
	"time"
)

// permits are the held permits of a key. They stay packed, because a key may have thousands.
type permits []byte

const permitSize = 24

type permit struct {
	id     uint64
	holder uint64 // the process with which the permit ends; 0: none
	ends   int64  // counted from key.fullAt
}

func (ps permits) len() int { return len(ps) / permitSize }

func (ps permits) at(i int) permit {
	le := binary.LittleEndian
	b := ps[i*permitSize:][:permitSize]
	return permit{id: le.Uint64(b), holder: le.Uint64(b[8:]), ends: int64(le.Uint64(b[16:]))}
}

func (ps permits) with(p permit) permits {
	le := binary.LittleEndian
	ps = le.AppendUint64(ps, p.id)
	ps = le.AppendUint64(ps, p.holder)
	return le.AppendUint64(ps, uint64(p.ends))
}

// without removes a permit. The last one takes its place.
func (ps permits) without(i int) permits {
	last := len(ps) - permitSize
	copy(ps[i*permitSize:], ps[last:])
	return ps[:last]
}

// decidePermit carries out an operation on permits.
func (k *key) decidePermit(r *Request, d *Decision) {
	policy := k.policy
	if k.peeksUnderOtherQuota(r) {
		policy = r.Policy
	}
	most := policy.Rule.Limit()
	now := k.now - k.fullAt // as permit.ends counts
	p, found, last := k.removePermit(r.Permit)
	ends := k.after(time.Duration(r.N)) - k.fullAt
	acquires := r.Op == Acquire && int64(k.permits.len()) < most
	switch {
	case r.Op == Peek:
	case found && r.Op == Release:
		k.changed = true
	case found, r.Op == Hold, acquires:
		p.id = r.Permit
		p.ends = max(p.ends, ends)
		if r.Bound {
			p.holder = r.From
		}
		k.permits = k.permits.with(p)
		k.changed = true
		last = max(last, p.ends)
		d.Wait = time.Duration(p.ends - now)
	default:
		d.Status = Denied
	}
	d.Used = int64(k.permits.len())
	d.ResetAfter = time.Duration(max(0, last-now))
	d.Free = most - d.Used
	d.Quota = policy.Quota
	d.Burst = most
	d.Balance = float64(most - d.Used)
}

// takeOut removes the permit id, and all permits that are over. last is when the others end.
func (k *key) removePermit(id uint64) (wanted permit, found bool, last int64) {
	var alive uint64 // the holder that was checked last
	for i := k.permits.len() - 1; i >= 0; i-- {
		p := k.permits.at(i)
		expired := p.ends <= k.now-k.fullAt
		unchecked := p.holder != 0 && p.holder != alive
		switch {
		case expired, unchecked && !k.owner.cfg.Node.Alive(p.holder):
			k.changed = true // or the permit would be back when its process is
		case p.id == id:
			wanted, found = p, true
		default:
			alive = p.holder
			last = max(last, p.ends)
			continue
		}
		k.permits = k.permits.without(i)
	}
	return wanted, found, last
}

// addPermits adds the permits of another record of the key. It leaves out those that end with a process:
// that process tells the owner which of them it still holds.
func (k *key) addPermits(other *key) {
	has := map[uint64]bool{}
	for i := range k.permits.len() {
		has[k.permits.at(i).id] = true
	}
	for i := range other.permits.len() {
		if p := other.permits.at(i); !has[p.id] && p.holder == 0 {
			p.ends += other.fullAt - k.fullAt
			k.permits = k.permits.with(p)
		}
	}
}
