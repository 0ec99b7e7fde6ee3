package value

import (
	"slices"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/internal/keyspace"
)

// A counter and all its grants together stay within the bound. While it has grants, the counter only grows.
// So a node may also refuse by itself what does not fit above the last value that it has heard.

// leastCredit is how many increments a grant must cover to be worth a recall.
const leastCredit = 4

// grant is the credit of one node. A grant of 0 lets the node only refuse.
type grant struct {
	holder, id uint64
	amount     int64
	ends       int64 // from then on all of it counts as spent
}

// Recall asks a process to return its credit for a counter.
type Recall struct {
	Holder uint64
	Key    string
}

// count returns the value of a counter. ok is false for any value that credit cannot be given for.
func (k *key) count() (n int64, ok bool) {
	const mostDigits = 19
	if !k.exists || k.Kind != keyspace.String || k.Expires == 0 || len(k.Data) > mostDigits {
		return 0, false
	}
	var digits [mostDigits + 1]byte
	n, err := strconv.ParseInt(string(k.Data), 10, 64)
	return n, err == nil && n >= 0 && string(strconv.AppendInt(digits[:0], n, 10)) == string(k.Data)
}

func (t *tx) add(k *key, n int64) {
	value, _ := k.count()
	t.buffer = strconv.AppendInt(t.buffer[:0], value+n, 10)
	k.Data = t.keep(t.buffer)
}

// out is what nodes may still add to the counter.
func (k *key) out() (sum int64) {
	for _, g := range k.grants {
		sum += g.amount
	}
	return sum
}

// end removes a grant, and counts the part of it that was spent.
func (t *tx) end(k *key, i int, spent int64) {
	t.add(k, min(max(0, spent), k.grants[i].amount))
	k.grants = slices.Concat(k.grants[:i], k.grants[i+1:])
}

// writeOff ends the grants of silent nodes.
func (t *tx) writeOff(k *key) {
	for i, g := range slices.Backward(k.grants) {
		if t.now > g.ends {
			t.end(k, i, g.amount)
		}
	}
}

// settle ends the grants that a request reports on. A report that comes twice finds no grant the second time.
func (t *tx) settle(from uint64, r *Request) {
	k := t.find(r.Busy.Key)
	for _, s := range r.Spent {
		if i := slices.IndexFunc(k.grants, func(g grant) bool { return g.holder == from && g.id == s.ID }); i >= 0 {
			t.change(k)
			t.end(k, i, s.Amount)
			k.urgent = true
		}
	}
}

// grant gives a node a part of what is free. That is at most what the limit allows in a second, because a node that
// dies takes its credit along.
func (t *tx) grant(to uint64, r *Request, reply *Reply) {
	k, inc, ttl := t.find(r.Busy.Key), &r.Busy, t.owner.cfg.CreditTTL
	value, ok := k.count()
	if !ok || inc.Bound < 0 || t.now < k.calmUntil || len(k.grants) > 0 && k.bound != inc.Bound {
		return
	}
	perSecond := int64(min(float64(inc.Bound)/inc.Window.Seconds(), longest))
	amount := min(r.Want, perSecond, (inc.Bound-value-k.out())/int64(len(k.grants)+2))
	if inc.N > inc.Bound-value {
		amount = 0
	} else if amount/leastCredit < inc.N {
		return
	}
	t.change(k)
	// The node reports at its first tick after the credit's life, and that tick may be late.
	k.grants = append(slices.Clip(k.grants), grant{to, r.ID, amount, t.now + 2*ttl})
	k.bound, k.urgent = inc.Bound, true
	reply.Amount, reply.Value, reply.Life = amount, value, min(ttl/2, k.goneAt(t.now)-t.now)
}

func (t *tx) AddBesideCredit(inc keyspace.Increment) (value int64, added, ok bool) {
	k := t.find(inc.Key)
	if len(k.grants) == 0 || k.bound != inc.Bound {
		return 0, false, false
	}
	value, _ = k.count()
	if free := inc.Bound - value; inc.N > free-k.out() {
		return value, false, inc.N > free
	}
	t.change(k)
	t.add(k, inc.N)
	return value + inc.N, true, true
}

// exact is find for a command that needs the exact value. If credit is out, this run of the program is discarded.
func (t *tx) exact(name string) *key {
	k := t.find(name)
	t.work += len(k.Data)
	if len(k.grants) > 0 && !slices.ContainsFunc(t.recalls, func(r Recall) bool { return r.Key == name }) {
		for _, g := range k.grants {
			t.recalls = append(t.recalls, Recall{g.holder, strings.Clone(name)})
		}
	}
	return k
}

// keepCalm stops new credit for the recalled keys. Otherwise it would be out again before the command comes back.
func (t *tx) keepCalm() {
	for _, r := range t.recalls {
		k := t.find(r.Key)
		t.change(k)
		k.calmUntil = t.now + t.owner.cfg.CreditTTL/5
	}
}
