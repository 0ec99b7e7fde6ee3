package hybrid

import (
	"github.com/jatah-io/jatah/hybrid/internal/membership"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/wire"
)

// decide lets this node's owner decide a request of any node. It makes room for a new key, and sends the recalls.
// It returns true if credit has come back, so that a retry is worth it at once.
func (e *Engine) decide(now int64, r *owner.Request, d *owner.Decision) (grantReturned bool) {
	o := e.owner
	if r.Policy.Split {
		o = e.split
	}
	recalls := o.Decide(now, r, d)
	if d.Status == owner.Retry && r.NeedsOnlyItsRecord() {
		o.Store.Fetch(now, r.Partition, r.Policy.Limit, r.Key)
	}
	if d.Status == owner.Full {
		e.evictUntil(e.inDryRun(r.Policy.Limit), func() bool {
			recalls = o.Decide(e.Now(), r, d)
			return d.Status != owner.Full
		})
	}
	if r.Op == owner.Refund || r.Op == owner.Reset {
		e.overflow.resumeSearches() // the key may be full before its time
	}
	if d.Status == owner.Full {
		e.overflow.lastAt.Store(now)
	}
	e.markActive()
	if !e.alone() {
		e.syncs.SendRecalls()
	}
	for _, recall := range recalls {
		if e.recallGrant(now, r, recall) {
			grantReturned = true
		}
	}
	return grantReturned
}

// recallGrant asks the holder of granted credit to return it. It says whether the credit is back already.
func (e *Engine) recallGrant(now int64, r *owner.Request, recall owner.Recall) (back bool) {
	holder := e.members.Running(recall.Holder)
	if holder == nil {
		return false
	}
	if holder != e.members.Self {
		e.sendGrantRecall(holder, r, recall)
		return false
	}
	own, ok := e.Lookup(r.Policy.Limit)
	if !ok {
		return false
	}
	back = e.serveGrantRecall(now, r.Policy.Limit, r.Key, recall)
	// After a change of mode the credit goes back to the other store, so a retry would find nothing new.
	sameStore := own.def.Load().Split == r.Policy.Split
	return back && sameStore
}

func (e *Engine) sendGrantRecall(holder *membership.Peer, r *owner.Request, recall owner.Recall) {
	msg := notice(kindRecall, func(w *wire.Writer) {
		w.String(r.Policy.Limit)
		w.String(r.Key)
		w.Uint(recall.Holder)
		w.Uint(recall.ID)
		w.Int(recall.Granted)
	})
	if err := e.cfg.Network.Send(holder.Name, msg); err != nil {
		e.stats.Unsent.Add(1)
	}
}
