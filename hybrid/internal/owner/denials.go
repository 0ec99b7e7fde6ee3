package owner

import "time"

// A node repeats the owner's refusal without asking again. A refund can make that refusal wrong, so the nodes must be
// told to forget it. The owner notes its refusals, so that a refund needs no such message if there were none lately.

// LongestPause is the longest time for which a waiting request believes a refusal before it asks again.
const MaxDenialTTL = time.Second

// refusals says until when other nodes may repeat a refusal, by the highest bits of the key's hash.
// Keys share the slots, so a refund may notify the nodes without need.
type denials [16]int64

// trackRefusals notes that another node was refused. The answer to a refund then says how long that refusal may last.
func (o *Owner) trackDenials(now int64, r *Request, d *Decision) {
	until := &o.denials[r.Partition][r.Hash>>60] // four bits for 16 slots
	givesBack := r.Op.Has(ReturnsTokens)
	switch {
	case d.Status == Denied && r.From != o.cfg.Node.Process():
		cachedFor := int64(min(d.Wait, MaxDenialTTL))
		margin := 2 * (o.cfg.Tick + o.cfg.Farthest.Load())
		*until = max(*until, now+cachedFor+margin)
	case d.Status == OK && givesBack:
		d.Wait = time.Duration(max(0, *until-now))
	}
}
