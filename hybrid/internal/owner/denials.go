package owner

import "time"

// Nodes cache the owner's denials. A refund can invalidate a denial, and the nodes must then be notified. The owner
// tracks how long its denials may be cached, so that most refunds need no notification.

// MaxDenialTTL is the longest time for which a waiting request trusts a denial before it is forwarded again.
const MaxDenialTTL = time.Second

// denials holds the times until which other nodes may cache a denial, indexed by the top bits of the key's hash.
// Keys share slots, so a refund may cause a needless notification.
type denials [16]int64

// trackDenials records the denial of another node's request. For a refund, it reports in d whether such a denial
// may still be cached.
func (o *Owner) trackDenials(now int64, r *Request, d *Decision) {
	until := &o.denials[r.Partition][r.Hash>>60] // four bits for 16 slots
	waits := d.Status == Denied || d.Delay > 0   // a refund brings a booking forward
	switch {
	case waits && r.From != o.cfg.Node.Process():
		cachedFor := int64(min(max(d.RetryAfter, d.Delay), MaxDenialTTL))
		margin := 2 * (o.cfg.Tick + o.cfg.Farthest.Load())
		*until = max(*until, now+cachedFor+margin)
	case d.Status == OK && r.Op.Has(ReturnsTokens):
		d.StaleDenials = now < *until
	}
}
