package owner

import (
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// loadSaved fills a key without a record from the state files that wait for a cluster.
func (k *keyState) loadSaved(p *replica.Partition, r *Request) {
	saved := p.Saved(r.Policy.Limit, r.Key)
	if len(saved) == 0 {
		return
	}
	merged := &saved[0]
	for i := 1; i < len(saved); i++ {
		merged = k.owner.Merge(k.now, merged, &saved[i])
	}
	k.record = *merged
	if !k.decode(r.Policy) {
		k.policy = r.Policy
	}
	if k.policy != r.Policy {
		k.convertFor(r)
	}
}

// RecordOfReplay returns the record that a Replay would leave at an owner that has never seen the key. writer must be
// a new ID, so that [Owner.Merge] adds the tokens to any other record of the key, and does so only once.
func (o *Owner) RecordOfReplay(now clock.Instant, r *Request, writer uint32) replica.Record {
	args := As[ReplayArgs](r.Args)
	k := o.newKeyState(now)
	defer k.free()
	k.policy, k.fullAt, k.spent = r.Policy, args.Since, r.Tokens
	k.state.Updated, k.state.Data = args.State.Updated, append(k.state.Data, args.State.Data...)
	k.noteChange(writer, 1)
	return replica.Record{Table: r.Policy.Limit, Key: r.Key, Meter: r.Policy.Text, Updated: now,
		Expires: k.after(r.Policy.Meter.Reset(k.state, now)), Data: k.encode(nil)}
}
