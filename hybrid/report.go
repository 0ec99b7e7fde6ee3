package hybrid

import (
	"github.com/jatah-io/jatah/hybrid/internal/grant"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// tickCredit tells owners what this node has spent. Their answers renew the credit and fill it up.
func (e *Engine) tickCredit(now int64) {
	e.credit.Tick(now, func(entry *grant.Entry) {
		var r request
		if !r.initReport(e, entry) {
			entry.Reported()
			return
		}
		r.startThen(now, func(r *request) { r.entry.Reported() })
	})
}

// initReport prepares the report of a busy key. It returns false if the limit is gone.
func (r *request) initReport(e *Engine, entry *grant.Entry) bool {
	policy := entry.Policy()
	if policy == nil {
		return false
	}
	r.limit = e.findOrDefault(policy.Limit, policy.Quota, entry.Key)
	if r.limit == nil {
		return false
	}
	r.def = r.limit.def.Load()
	if policy != &r.def.Policy { // the limit has changed, and that ends its credit
		entry.Return(owner.Recall{})
	}
	r.locate(entry.Key)
	r.Op = owner.Report
	r.Force = true
	r.entry = entry
	r.purpose = background
	return true
}

// giveBack returns the credit of a key to its owner. It says whether the owner has it already. entry may be nil.
func (e *Engine) giveBack(entry *grant.Entry, recall owner.Recall, now int64) bool {
	if entry == nil {
		return false
	}
	if mustReport := entry.Return(recall); !mustReport {
		return false
	}
	var r request
	if !r.initReport(e, entry) {
		return false
	}
	r.purpose = returning
	sent := r.start(now, func(*request) {})
	return sent == nil && r.answer.Status == owner.OK
}

// recalled answers an owner's recall, like giveBack.
func (e *Engine) recalled(now int64, limit, key string, recall owner.Recall) bool {
	l, ok := e.Lookup(limit)
	if !ok || recall.Holder != e.members.Process() {
		return false
	}
	entry := l.credit.Find(key)
	if entry == nil {
		return false
	}
	if repeated := entry.Repeats(recall, now); repeated {
		return false
	}
	return e.giveBack(entry, recall, now)
}

// returnCredit gives back all credit. The node asks for none from now on.
func (e *Engine) returnCredit() {
	e.leaving.Store(true)
	e.standing.Stop(e.Now())
	for _, entry := range e.credit.Entries() {
		e.giveBack(entry, owner.Recall{}, e.Now())
	}
}
