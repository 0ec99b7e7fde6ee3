package clustertest

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/ring"
)

// This file finds the twins that a call uses: one for each rate of each key.

// keyID names a stored key. In mode split, each node has a key of its own.
type keyID struct {
	limit, key string
	node       int
}

// twinID names one rate of a key.
type twinID struct {
	keyID
	nth int
}

// keyTwin is what the judge knows of one rate of a key.
type keyTwin struct {
	history
	id        keyID
	home      string // the node that stores the key
	hasBackup bool
	refusedAt map[int]time.Duration // by node
	roomUntil time.Duration         // the key may need room until then
}

// part is one rate of a key that a call uses.
type part struct {
	*keyTwin
	amounts
	limit     *jatah.Limit
	at        int // the node that is called
	key       string
	nth       int // the place of the rate in the definition
	cost      float64
	unchecked bool // the key had no room, and the call has passed without a count
}

func (p part) String() string { return p.limit.Name + "/" + p.key }

// hasOwnPlan says that an override gives the key amounts of its own.
func (p part) hasOwnPlan() bool { return strings.HasPrefix(p.plan, "key:") }

func isOneKey(parts []part) bool {
	return !slices.ContainsFunc(parts, func(p part) bool { return p.id != parts[0].id })
}

func (m *mix) limitNamed(name string) *jatah.Limit {
	return &m.limits[slices.IndexFunc(m.limits, func(l jatah.Limit) bool { return l.Name == name })]
}

func (m *mix) limiter(at int, limit, planName string) *jatah.Limiter {
	l, _ := m.nodes[at].Lookup(limit)
	return plan(m.t, l, planName)
}

// isSplit says that each node has a share of the key. A burst below the number of nodes is not divided.
func (m *mix) isSplit(l *jatah.Limit, key, plan string) bool {
	return len(m.nodes) > 1 && l.Mode == jatah.Split && burstOf(l, key, plan) >= float64(len(m.nodes))
}

func (m *mix) hasCredit(l *jatah.Limit) bool {
	return len(m.nodes) > 1 && l.Mode == jatah.Hybrid && l.Queue == 0
}

// amountsOf returns what the definition says of each rate of a key.
// A whole key wins over a prefix, and both win over the plan.
func amountsOf(l *jatah.Limit, key, plan string) (all []amounts) {
	p := jatah.Plan{Rate: l.Rate, Rates: l.Rates, Burst: l.Burst}
	if plan != "" {
		p = l.Plans[plan]
	}
	for _, o := range l.Overrides { // prefixes come first
		if o.Key == key {
			plan, p = "key:"+key, jatah.Plan{Rate: o.Rate, Rates: o.Rates, Burst: o.Burst}
		} else if o.Prefix != "" && strings.HasPrefix(key, o.Prefix) {
			plan, p = o.Plan, l.Plans[o.Plan]
		}
	}
	if p.Rates == nil {
		p.Rates = []jatah.Rate{p.Rate}
	}
	for i, r := range p.Rates {
		a := amounts{plan: plan, rate: float64(r.Count) / r.Per.Seconds(), burst: float64(r.Count), queue: l.Queue > 0}
		switch {
		case l.Algorithm == jatah.FixedWindow:
			a.window, a.ahead = r.Per, aheadOfUTC[l.Timezone]
		case a.queue && r.Count > 0:
			a.burst = float64(l.Queue + 1)
		case i == 0:
			a.burst = float64(p.Burst)
		}
		all = append(all, a)
	}
	return all
}

// burstOf returns the largest cost that all rates of a key can pay.
func burstOf(l *jatah.Limit, key, plan string) float64 {
	burst := math.Inf(1)
	for _, a := range amountsOf(l, key, plan) {
		burst = min(burst, a.burst)
	}
	return burst
}

// partsOf returns the parts that requests use, with the parents. Requests for the same key count as their sum.
func (m *mix) partsOf(at int, reqs ...jatah.Request) (parts []part) {
	for _, r := range reqs {
		for r.Limit != "" {
			l := m.limitNamed(r.Limit)
			for nth, a := range amountsOf(l, r.Key, r.Plan) {
				i := slices.IndexFunc(parts, func(p part) bool { return p.limit == l && p.key == r.Key && p.nth == nth })
				if i < 0 {
					i = len(parts)
					parts = append(parts, m.withTwin(part{amounts: a, limit: l, at: at, key: r.Key, nth: nth}))
				}
				parts[i].cost += float64(r.Cost)
			}
			r.Limit, r.Key, r.Plan = l.Parent, l.Parent, ""
		}
	}
	return parts
}

// withTwin gives a part its twin, and in split mode its share.
func (m *mix) withTwin(p part) part {
	id := twinID{keyID{p.limit.Name, p.key, -1}, p.nth}
	if m.isSplit(p.limit, p.key, p.plan) {
		id.node, p.amounts = p.at, m.shareOf(p)
	}
	if p.keyTwin = m.twins[id]; p.keyTwin == nil {
		p.keyTwin = &keyTwin{id: id.keyID, hasBackup: len(m.nodes) > 1 && id.node < 0,
			refusedAt: map[int]time.Duration{}}
		p.home = m.homeOf(id.keyID)
		m.twins[id] = p.keyTwin
	}
	return p
}

// homeOf returns the name of the node that stores a key.
func (m *mix) homeOf(id keyID) string {
	switch {
	case len(m.nodes) == 1:
		return "n1"
	case id.node >= 0:
		return m.hosts[id.node].name
	}
	return ownerOf(m.nodes[0], id.limit, id.key)
}

// shareOf returns the amounts of one node in mode split. A bucket or a window is divided into whole tokens.
func (m *mix) shareOf(p part) amounts {
	k, share := float64(len(m.nodes)), p.amounts
	share.rate /= k
	if p.queue {
		share.burst = p.burst / k
		return share
	}
	rank := ring.Rank(m.ring.Members(), m.hosts[p.at].name, m.ring.Hash(p.limit.Name, p.key))
	share.burst = math.Floor((p.burst + k - 1 - float64(rank)) / k)
	return share
}

// ratesOf returns the twins of all rates of a part's key.
func (m *mix) ratesOf(p part) (twins []*keyTwin) {
	for id := (twinID{p.id, 0}); m.twins[id] != nil; id.nth++ {
		twins = append(twins, m.twins[id])
	}
	return twins
}

func (m *mix) peek(p part) jatah.State {
	plan := p.plan
	if p.hasOwnPlan() {
		plan = ""
	}
	st, err := m.limiter(p.at, p.limit.Name, plan).Peek(m.t.Context(), p.id.key)
	if err != nil {
		m.fail("a look at %v fails: %v", p, err)
	}
	return st
}
