package hybrid

import (
	"fmt"
	"math"
)

// books holds the first promise for one key. Owners and the buckets of the fallback each have their own bound.
type books struct {
	owned     meter           // what owners allowed, directly or as credit
	histories map[uint64]bool // one more for each time that an owner was lost
	shares    map[*Engine]*shareBook
	beyond    float64 // the most that a node admitted beyond its share
}

// shareBook is what one node has admitted by fallback since the owner spoke to it last.
type shareBook struct {
	meter
	news int64
	k    int
}

func (b *books) admit(n *simNode, key string, cost int64, d Decision) {
	w := n.w
	if d.Source != SourceShare {
		b.owned.admit(w.now, cost)
		return
	}
	a := n.e.accountOf(n.limit, key)
	if a == nil {
		return
	}
	s, k := b.shares[n.e], n.e.sharers(n.clock())
	if s == nil || s.news != a.moment.Load() || s.k != k {
		s = &shareBook{news: a.moment.Load(), k: k}
		s.perNs, s.burst = b.owned.perNs/float64(k), math.Ceil(b.owned.burst/float64(k))
		if r := w.spec.Rule; r != nil && len(r.Rates) > 0 { // two windows may touch, and each is rounded up
			s.perNs = max(s.perNs+1/float64(r.Rates[0].Per), float64(r.BurstRate.Count)/float64(sec)/float64(k))
			s.burst *= 2
		}
		b.shares[n.e] = s
	}
	s.admit(w.now, cost)
	b.beyond = max(b.beyond, s.worst)
}

// noteHistories looks which histories a node's ledgers have.
func (n *simNode) noteHistories() {
	for _, key := range n.w.keys[:min(8, len(n.w.books))] {
		if p := n.e.parts[n.e.partOf(n.e.hash(n.limit, key))]; p.told() {
			n.w.books[key].histories[p.history.id] = true
		}
	}
}

// broken says how a world has broken the first promise; "" if it has not. Owners may allow extra tokens beyond the
// limit, and perLoss more each time that an owner was lost.
func (w *world) broken(extra, perLoss float64) string {
	for _, key := range w.keys {
		b := w.books[key]
		lost := len(b.histories) - 1
		if most := extra + perLoss*float64(lost); b.owned.worst > most+1e-6 {
			return fmt.Sprintf("owners allowed %.2f too much of %s; with %d lost owners %.2f are promised",
				b.owned.worst, key, lost, most)
		}
		if b.beyond > 1e-6 || w.spec.Fallback == FallbackWait && len(b.shares) > 0 {
			return fmt.Sprintf("a node admitted %.2f of %s beyond its share", b.beyond, key)
		}
	}
	return ""
}

// twoDeciders names a partition for which two nodes decide at this moment; "" if there is none.
func (w *world) twoDeciders() string {
	deciders := map[int]string{}
	for _, n := range w.nodes {
		for i := 0; n.alive && i < len(n.e.parts); i++ {
			if !n.e.parts[i].open() || !n.e.leased(n.clock()) {
				continue
			}
			if deciders[i] != "" {
				return fmt.Sprintf("at %d ms %s and %s decide for partition %d", w.now/ms, deciders[i], n.name, i)
			}
			deciders[i] = n.name
		}
	}
	return ""
}
