package hybrid

import (
	"github.com/jatah-io/jatah/hybrid/internal/credit"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// tickCredit tells owners what this node has spent. Their answers renew the credit and fill it up.
func (e *Engine) tickCredit(now int64) {
	e.credit.Tick(now, func(entry *credit.Entry) {
		var r request
		if !r.initReport(e, entry) || r.start(now, func(r *request) { r.entry.Reported() }) == nil {
			entry.Reported()
		}
	})
}

// initReport prepares the report of a busy key. It returns false if the limit is gone.
func (r *request) initReport(e *Engine, entry *credit.Entry) bool {
	t := entry.Policy()
	if t == nil {
		return false
	}
	if r.limit = e.find(t.Limit, t.Plan, entry.Key); r.limit == nil {
		return false
	}
	if r.def = r.limit.def.Load(); t != &r.def.Policy {
		entry.Return(owner.Recall{})
	}
	r.locate(entry.Key)
	r.Op, r.Force, r.entry, r.background = owner.Report, true, entry, true
	return true
}

// giveBack returns the credit of a key to its owner. It says whether the owner has it already.
func (e *Engine) giveBack(entry *credit.Entry, recall owner.Recall, now int64) bool {
	r := request{returning: true}
	return entry != nil && entry.Return(recall) && r.initReport(e, entry) &&
		r.start(now, func(*request) {}) == nil && r.answer.Status == owner.OK
}

// recalled answers an owner's recall, like giveBack.
func (e *Engine) recalled(now int64, limit, key string, recall owner.Recall) bool {
	l, ok := e.Lookup(limit)
	return ok && recall.Holder == e.members.Process() && e.giveBack(l.credit.Find(key), recall, now)
}

// returnCredit gives back all credit. The node asks for none from now on.
func (e *Engine) returnCredit() {
	e.leaving.Store(true)
	e.standing.Stop(e.Now())
	for _, entry := range e.credit.Entries() {
		e.giveBack(entry, owner.Recall{}, e.Now())
	}
}
