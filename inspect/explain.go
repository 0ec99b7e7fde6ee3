package inspect

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/node/keys"
)

// MaxExplanations is the most entries in the result of [Node.Explain].
const MaxExplanations = 50

const (
	// explainStep bounds each of the two steps of Explain: finding keys, and looking at them.
	explainStep = 1500 * time.Millisecond
	// maxLooks is how many keys Explain looks at at once.
	maxLooks = 64
)

// ExplainQuery asks [Node.Explain] for a key.
type ExplainQuery struct {
	Key   string // as given to Take, or one part of such a key
	Limit string // "": all limits
}

// names returns the key, and for an IP address also the key that the middleware makes of it by default.
func (q ExplainQuery) names() []string {
	addr, err := netip.ParseAddr(q.Key)
	if err != nil {
		return []string{q.Key}
	}
	addr = addr.Unmap()
	if addr.Is4() {
		return slices.Compact([]string{q.Key, addr.String()})
	}
	return []string{q.Key, netip.PrefixFrom(addr, 64).Masked().String()}
}

// Matcher returns a function that says whether Explain covers a key.
func (q ExplainQuery) Matcher() func(key string) bool {
	names := q.names()
	return func(key string) bool {
		return slices.ContainsFunc(names, func(name string) bool {
			whole := scanQuestion{Text: name, Whole: true}
			return whole.matches(key)
		})
	}
}

// Explanations is the result of [Node.Explain].
type Explanations struct {
	Explanations []Explanation // blocked keys first, then those that must wait, were refused, and are in use
	More         bool          // some keys are left out
	Missing      []string      // members that did not answer, sorted
	DenialsSince time.Time     // earlier refusals may be forgotten
	Text         []string      // sentences on the whole answer, such as the limits that know nothing of the key
}

// The values of Explanation.Source.
const (
	FromLimit              = "limit"
	FromPlan               = "plan"
	FromRequest            = "request" // see jatah.Limiter.With
	FromDefinitionOverride = "definition_override"
	FromOverride           = "override"
)

// Explanation says how one limit treats one key. Amounts are tokens, or permits of a concurrency limit.
type Explanation struct {
	Limit, Key   string
	Algorithm    string
	Quota        string    // such as "500/min, burst 100"
	Source       string    // where the amounts come from
	Plan         string    // "": none, or not known
	Override     *Override // the block, or else the override of SetOverride that gives the amounts; may be nil
	Blocked      bool
	DryRun       bool // the limit lets every request pass
	InUse        bool // the key is not full
	Unresponsive bool // the owner did not answer, so Remaining and the waits are not known
	Remaining    int64
	Burst        int64
	Spent        int64 // tokens that are used, without Held
	Held         int64 // tokens of open reservations, or permits
	// RetryAfter is the wait for one token, with regard to blocks and parents. It may be jatah.Never.
	RetryAfter time.Duration
	ResetAfter time.Duration // until the key is full; may be jatah.Never
	LastDenied time.Time     // zero: no member remembers a refusal
	Denials    int64         // that the members remember, without those of a dry run
	Text       []string      // all of this in sentences, without control characters
}

// rank is lower for what a person on call should read sooner.
func (e *Explanation) rank() int {
	switch {
	case e.Blocked:
		return 0
	case e.RetryAfter > 0:
		return 1
	case e.Denials > 0:
		return 2
	case e.Unresponsive:
		return 3
	case e.InUse:
		return 4
	}
	return 5
}

// Explain says how the limits treat a key, and the keys that have it as one of their parts. An IPv6 address also stands
// for its /64. Explain lists the keys that are in use, were refused or have an override. With q.Limit it always lists
// the key itself. It changes no key, and looks at each key under the plan that the key has.
//
// Each member remembers its refusals for a day, in a 64th of Config.MaxMemory. A member that closes passes them on.
//
// Explain takes at most about 3 s. Silent members are no error: the result names them. The errors are
// jatah.ErrUnknownLimit, jatah.ErrInvalid for a bad key, and jatah.ErrClosed.
func (n *Node) Explain(ctx context.Context, q ExplainQuery) (Explanations, error) {
	if err := hybrid.CheckKey(q.Key); err != nil {
		return Explanations{}, err
	}
	if n.parts.Leaving.Load() {
		return Explanations{}, hybrid.ErrClosed
	}
	s := &search{node: n, query: q, names: q.names(), found: map[hybrid.KeyName]*look{}}
	if !s.chooseLimits() {
		return Explanations{}, fmt.Errorf("%w: %q", errs.ErrUnknownLimit, q.Limit)
	}
	s.askMembers(ctx)
	s.addOverrides()
	s.addOwnKey()
	looks := s.lookAtAll(ctx)

	now := time.Now()
	all := Explanations{More: s.more, Missing: s.missing, DenialsSince: s.memory.completeSince(q.Limit)}
	for _, k := range looks {
		k.Text = k.sentences(now)
		all.Explanations = append(all.Explanations, k.Explanation)
	}
	all.Text = s.sentences(all.Explanations, now)
	return all, nil
}

// search is one call of Explain.
type search struct {
	node   *Node
	query  ExplainQuery
	names  []string // see ExplainQuery.names
	limits []string // that it looks through, sorted

	found   map[hybrid.KeyName]*look
	groups  []Override // for keys whose first parts have the key among them
	memory  refusalMemory
	missing []string
	more    bool
	unsure  bool // the members' lists of keys in use may lack the key itself
}

// chooseLimits returns false for an unknown limit.
func (s *search) chooseLimits() bool {
	countsOnly := func(name string) bool { return name == hybrid.InlineLimits || name == hybrid.ThrottleLimit }
	engine := s.node.parts.Engine
	if name := s.query.Limit; name != "" {
		s.limits = []string{name}
		_, known := engine.Lookup(name)
		return known && !countsOnly(name)
	}
	s.limits = slices.DeleteFunc(engine.Names(), countsOnly)
	slices.Sort(s.limits)
	return true
}

// add returns the look at a key, which may be new.
func (s *search) add(limit, key string) *look {
	name := hybrid.KeyName{Limit: limit, Key: key}
	k := s.found[name]
	if k == nil {
		k = &look{own: slices.Contains(s.names, key)}
		k.Limit, k.Key = limit, key
		s.found[name] = k
	}
	return k
}

// askMembers adds the keys that are in use, and those that were refused.
func (s *search) askMembers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, explainStep)
	defer cancel()
	scans := make([]clusterScan, len(s.names))
	var wg sync.WaitGroup
	for i, name := range s.names {
		q := scanQuestion{Limit: s.query.Limit, Text: name, Whole: true, Count: MaxExplanations}
		wg.Go(func() { scans[i] = s.node.scanAll(ctx, q) })
	}
	s.memory = s.node.askRefusals(ctx, s.query)
	wg.Wait()

	s.missing = s.memory.missing
	s.more = s.memory.more
	for _, scan := range scans {
		for _, k := range scan.keys {
			s.add(k.Name.Limit, k.Name.Key).InUse = true
		}
		s.missing = append(s.missing, scan.missing...)
		cut := scan.last.Key != ""
		s.more = s.more || cut
		s.unsure = s.unsure || cut || !scan.whole
	}
	slices.Sort(s.missing)
	s.missing = slices.Compact(s.missing)
	for _, r := range s.memory.refusals {
		s.add(r.Limit, r.Key).addRefusals(&r)
	}
}

// addOverrides adds the keys that an override names.
func (s *search) addOverrides() {
	matches := s.query.Matcher()
	added := 0
	addKey := func(limit, key string) {
		if !matches(key) {
			return
		}
		added++
		if added > MaxExplanations {
			s.more = true
			return
		}
		s.add(limit, key)
	}
	for stored := range s.node.liveOverrides(s.query.Limit) {
		firstParts, _ := keys.SplitPrefix(stored.Prefix)
		isGroup := slices.ContainsFunc(firstParts, matches)
		if !isGroup && !matches(stored.Key) {
			continue
		}
		switch o := s.node.describeOverride(stored); {
		case o.Unused != "":
		case isGroup:
			s.groups = append(s.groups, o)
		default:
			addKey(o.Limit, o.Key)
		}
	}
	for _, name := range s.limits {
		if l, ok := s.node.parts.Engine.Lookup(name); ok {
			for _, o := range l.Current().Overrides {
				addKey(name, o.Key)
			}
		}
	}
}

// addOwnKey adds the key itself under each limit that may have something to say of it.
func (s *search) addOwnKey() {
	for _, limit := range s.limits {
		l, ok := s.node.parts.Engine.Lookup(limit)
		if !ok {
			continue
		}
		for _, key := range s.names {
			_, origin := l.OverrideFor(key)
			askedFor := s.query.Limit != "" && key == s.query.Key
			known := s.found[hybrid.KeyName{Limit: limit, Key: key}] != nil
			switch {
			case known:
			case askedFor || origin != spec.NoOverride:
				s.add(limit, key)
			case s.unsure:
				s.add(limit, key).guess = true
			}
		}
	}
}

// lookAtAll looks at the keys, and returns those to show, in their order.
func (s *search) lookAtAll(ctx context.Context) []*look {
	ctx, cancel := context.WithTimeout(ctx, explainStep)
	defer cancel()
	looks := slices.Collect(maps.Values(s.found))
	// The guesses come last, so that the others have their answers if the time runs out.
	slices.SortFunc(looks, func(a, b *look) int { return trueFirst(!a.guess, !b.guess) })
	running := make(chan struct{}, maxLooks)
	var wg sync.WaitGroup
	for _, k := range looks {
		running <- struct{}{}
		wg.Go(func() {
			k.lookAt(ctx, s.node)
			<-running
		})
	}
	wg.Wait()

	looks = slices.DeleteFunc(looks, (*look).foundNothing)
	slices.SortFunc(looks, compareLooks)
	if len(looks) > MaxExplanations { // the key itself is the last to be left out
		s.more = true
		slices.SortStableFunc(looks, func(a, b *look) int { return trueFirst(a.own, b.own) })
		looks = looks[:MaxExplanations]
		slices.SortFunc(looks, compareLooks)
	}
	return looks
}

func compareLooks(a, b *look) int {
	return cmp.Or(a.rank()-b.rank(), trueFirst(a.own, b.own), b.LastDenied.Compare(a.LastDenied),
		cmp.Compare(a.Limit, b.Limit), cmp.Compare(a.Key, b.Key))
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
