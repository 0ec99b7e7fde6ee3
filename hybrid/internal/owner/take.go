package owner

import "github.com/jatah-io/jatah/bucket"

// TryTake is a short cut of Decide for a take of n > 0 tokens, under terms that are neither careful nor of permits.
// It decides only if the key has these terms already, finds room and has no credit out. Otherwise it does nothing.
// hash is that of keytable.Hash.In.
func (o *Owner) TryTake(now int64, t *Terms, partition int, hash uint64, name string, n int64) (
	d bucket.Outcome, decided bool,
) {
	p, decides := o.Store.Lock(partition, now)
	defer p.Unlock()
	k, rule := o.newKey(now), t.Rule
	defer k.free()
	k.terms = t
	plain := !p.GetHashed(hash, t.Limit, name, &k.record) ||
		k.decode(t) && k.terms == t && t.Since <= k.record.Updated && len(k.grants) == 0
	if !decides || !plain || n > rule.Limit() {
		return d, false
	}
	d, wasNew := rule.Take(&k.state, k.now, n)
	k.spent = n
	if wasNew {
		k.fullAt = k.now
	}
	return d, !d.OK || k.store(p, t.Limit, name, d.Reset, false)
}
