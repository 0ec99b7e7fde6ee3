package hybrid

import (
	"github.com/jatah-io/jatah/hybrid/internal/credit"
	"github.com/jatah-io/jatah/internal/keytable"
)

// direct decides the most common take without credit: this node owns the key, and no backup has to confirm.
// It is only a short cut. If it returns false, nothing has happened, and the take goes the way of every request.
func (l *Limit) direct(d *Decision, key string, cost, now int64) bool {
	e, def, keyHash := l.e, l.For(key).def.Load(), keytable.HashOf(key)
	if def.Permits || def.Careful || cost <= 0 || l.gone.Load() || e.closed() ||
		l.credit.FindHashed(keyHash, key) != nil {
		return false
	}
	record := keyHash.In(def.nameHash)
	hash, partition := record, e.privatePartition(record)
	if !e.placesPrivately(def.Limit) {
		hash, partition = e.place(def.Limit, key)
	}
	o, terms, routes := e.owner, &def.Terms, e.members.Routes()
	if def.Split && routes.Since != 0 {
		o, terms = e.split, e.share(def, hash)
	} else if def.Split || routes.Owners[partition] != e.members.Self || e.fallback.Debts() > 0 {
		return false
	}
	answer, decided := o.TryTake(now, terms, partition, record, key, cost)
	if !decided {
		return false
	}
	// An entry is of use only for credit or for a refusal.
	wanted := !answer.OK || cost <= def.ownCredit/leastCredit
	d.OK, d.Source = answer.OK, SourceLocal
	if clustered := !e.alone() && !def.Split; wanted || clustered {
		uses := e.credit.Use(hash, now, busyHere)
		if wanted && uses == busyHere {
			e.credit.Add(&l.credit, key, now)
		}
		if clustered && (uses == 1 || def.spec.Mode != Hybrid) {
			d.Source = SourceOwner
		}
	}
	if def.describe(d, credit.Balance{Remaining: answer.Remaining, ResetAfter: answer.Reset}); d.OK {
		d.Delay = answer.Wait
	} else {
		d.RetryAfter = answer.Wait
	}
	l.stats.count(def, d, key, cost)
	return true
}

// leastCredit is how many takes credit must cover to be cheaper than direct.
const leastCredit = 3
