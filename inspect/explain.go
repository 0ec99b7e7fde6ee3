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
	"github.com/jatah-io/jatah/internal/node/keys"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

// MaxExplanations is the maximum number of entries in the result of [Node.Explain].
const MaxExplanations = 50

const (
	// explainStep bounds each of the two steps of Explain: finding keys, and probing them.
	explainStep = 1500 * time.Millisecond
	// maxProbes is how many keys Explain probes concurrently.
	maxProbes = 64
)

// ExplainQuery selects the key for [Node.Explain].
type ExplainQuery struct {
	Key   string // as given to Take, or one part of such a key
	Limit string // "": all limits
	// Normalized is Key with its addresses written as the rules write them. The default assumes an IPv6 prefix of 64.
	Normalized string
}

// names returns the key, and its normalized form if that differs.
func (q ExplainQuery) names() []string {
	if q.Normalized != "" {
		return slices.Compact([]string{q.Key, q.Normalized})
	}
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

// Matcher returns a function that reports whether the query covers a key.
func (q ExplainQuery) Matcher() func(key string) bool {
	names := q.names()
	return func(key string) bool {
		return slices.ContainsFunc(names, func(name string) bool {
			whole := scanRequest{Text: name, Whole: true}
			return whole.matches(key)
		})
	}
}

// Explanations is the result of [Node.Explain].
type Explanations struct {
	Explanations []Explanation // blocked keys first, then those that must wait, were denied, and are in use
	More         bool          // some keys are left out
	Missing      []string      // members that did not respond, sorted
	Lost         []string      // the last 16 members that have gone with their denial history, the latest first
	DenialsSince time.Time     // earlier denials may have been evicted or lost
	Text         []string      // remarks on the whole result, such as the limits that know nothing of the key
	Suggestions  []Suggestion  // only if no node has seen the key
}

// Suggestion is a top or recently denied key that contains the text of a key that no node has seen.
type Suggestion struct{ Limit, Key string }

// The values of Explanation.Verdict.
const (
	VerdictAllowed = "allowed"
	VerdictDenied  = "denied"
	VerdictBlocked = "blocked"
	VerdictUnknown = "unknown" // an owner did not respond, or this node does not have the limit
)

// The values of Explanation.Source.
const (
	FromLimit              = "limit"
	FromPlan               = "plan"
	FromRequest            = "request" // see jatah.Limiter.With
	FromDefinitionOverride = "definition_override"
	FromOverride           = "override"
)

// Explanation describes how one limit treats one key. The numbers are tokens, or permits of a concurrency limit.
type Explanation struct {
	Limit, Key   string
	Verdict      string // what a request of LastCost, or else of one token, would get now: a Verdict constant
	Algorithm    string
	Quota        string    // such as "500/min, burst 100"
	Source       string    // where the quota comes from: one of the From constants
	Plan         string    // "": none, or not known
	Override     *Override // the override of SetOverride that sets the quota; may be nil
	Block        *Override // set if Blocked
	Blocked      bool
	DryRun       bool // the limit lets every request pass
	InUse        bool // the key is not full
	Unresponsive bool // the owner did not respond, so Remaining and the waits are unknown
	Remaining    int64
	Burst        int64
	Spent        int64       // tokens that are used, without Held
	Held         int64       // tokens of open reservations, or permits
	Rates        []RateUsage // Burst, Spent and Held describe the one with the longest period
	// RetryAfter is the wait for that request, with regard to blocks and parents. It may be jatah.Never.
	RetryAfter time.Duration
	ResetAfter time.Duration // until the key is full; may be jatah.Never
	LastDenied time.Time     // zero if the history has no denial
	LastCost   int64         // of the last denied request; 0 if unknown
	Denials    int64         // in the history, excluding those of a dry run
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

// Explain describes how the limits treat a key, and the composite keys that have it as a part. An address also matches
// its normalized form. Explain lists the keys that are in use, were denied or have an override, each under its current
// plan. If q.Limit is set, it always lists the key itself.
//
// Each member keeps its denials for a day, in a 64th of Config.MaxMemory, and hands them off when it leaves.
// If a member is killed instead, the result names it in Lost. Its denials then count only as far as the key's owner has
// issued them, which excludes those that the member repeated from its cache.
//
// Explain takes at most about 3.5 s. Unresponsive members are not an error; the result names them. The errors are
// jatah.ErrUnknownLimit, jatah.ErrInvalid for a bad key, and jatah.ErrClosed.
func (n *Node) Explain(ctx context.Context, q ExplainQuery) (Explanations, error) {
	if err := hybrid.CheckKey(q.Key); err != nil {
		return Explanations{}, err
	}
	if n.core.Leaving.Load() {
		return Explanations{}, hybrid.ErrClosed
	}
	s := &search{node: n, query: q, names: q.names(), found: map[hybrid.KeyName]*probe{}}
	if !s.chooseLimits() {
		return Explanations{}, fmt.Errorf("%w: %q", nodeerr.ErrUnknownLimit, q.Limit)
	}
	s.queryMembers(ctx)
	s.addOverrides()
	s.addOwnKey()
	probes := s.probeAll(ctx)

	now := time.Now()
	all := Explanations{More: s.more, Missing: s.missing, Lost: s.history.lostNames(),
		DenialsSince: s.history.completeSince(q.Limit)}
	for _, k := range probes {
		k.Text = k.sentences(now)
		all.Explanations = append(all.Explanations, k.Explanation)
	}
	if !slices.ContainsFunc(probes, (*probe).maySeeRequests) {
		if recent := n.collectSightings(ctx, sightingsRequest{Limit: q.Limit, Keys: s.names}); !recent.Seen {
			s.unseen = &recent
			all.Suggestions = recent.Similar
		}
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

	found   map[hybrid.KeyName]*probe
	groups  []Override // for keys whose first parts have the key among them
	history denialHistory
	missing []string
	more    bool
	unsure  bool       // the members' lists of keys in use may lack the key itself
	unseen  *sightings // nil unless no member has seen the key
}

// chooseLimits returns false for an unknown limit.
func (s *search) chooseLimits() bool {
	engine := s.node.core.Engine
	if name := s.query.Limit; name != "" {
		s.limits = []string{name}
		_, known := engine.Lookup(name)
		return known && !hybrid.IsReserved(name)
	}
	s.limits = slices.DeleteFunc(engine.Names(), hybrid.IsReserved)
	slices.Sort(s.limits)
	return true
}

// add returns the probe of a key, and creates it if necessary.
func (s *search) add(limit, key string) *probe {
	name := hybrid.KeyName{Limit: limit, Key: key}
	k := s.found[name]
	if k == nil {
		k = &probe{own: slices.Contains(s.names, key)}
		k.Limit, k.Key = limit, key
		s.found[name] = k
	}
	return k
}

// queryMembers adds the keys that are in use or were denied.
func (s *search) queryMembers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, explainStep)
	defer cancel()
	scans := make([]clusterScan, len(s.names))
	var wg sync.WaitGroup
	for i, name := range s.names {
		q := scanRequest{Limit: s.query.Limit, Text: name, Whole: true, Count: MaxExplanations}
		wg.Go(func() { scans[i] = s.node.scanAll(ctx, q) })
	}
	s.history = s.node.collectDenials(ctx, s.query)
	wg.Wait()

	s.missing = s.history.missing
	s.more = s.history.more
	for _, scan := range scans {
		for _, k := range scan.keys {
			s.add(k.Name.Limit, k.Name.Key).InUse = true
		}
		s.missing = append(s.missing, scan.missing...)
		truncated := scan.last.Key != ""
		s.more = s.more || truncated
		s.unsure = s.unsure || truncated || !scan.whole
	}
	slices.Sort(s.missing)
	s.missing = slices.Compact(s.missing)
	for _, r := range s.history.totals() {
		s.add(r.Limit, r.Key).setDenials(r)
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
		if l, ok := s.node.core.Engine.Lookup(name); ok {
			for _, o := range l.Current().Overrides {
				addKey(name, o.Key)
			}
		}
	}
}

// addOwnKey adds the key itself under each limit that may have something to say of it.
func (s *search) addOwnKey() {
	for _, limit := range s.limits {
		l, ok := s.node.core.Engine.Lookup(limit)
		if !ok {
			continue
		}
		for _, key := range s.names {
			_, origin := l.OverrideFor(key)
			requested := s.query.Limit != "" && key == s.query.Key
			known := s.found[hybrid.KeyName{Limit: limit, Key: key}] != nil
			switch {
			case known:
			case requested || origin != spec.NoOverride:
				s.add(limit, key)
			case s.unsure:
				s.add(limit, key).guess = true
			}
		}
	}
}

// probeAll probes the keys, and returns those to show, in order.
func (s *search) probeAll(ctx context.Context) []*probe {
	ctx, cancel := context.WithTimeout(ctx, explainStep)
	defer cancel()
	probes := slices.Collect(maps.Values(s.found))
	// Guesses go last, so that the other probes finish if time runs out.
	slices.SortFunc(probes, func(a, b *probe) int { return trueFirst(!a.guess, !b.guess) })
	running := make(chan struct{}, maxProbes)
	var wg sync.WaitGroup
	for _, k := range probes {
		running <- struct{}{}
		wg.Go(func() {
			k.run(ctx, s.node)
			<-running
		})
	}
	wg.Wait()

	probes = slices.DeleteFunc(probes, (*probe).foundNothing)
	slices.SortFunc(probes, compareProbes)
	if len(probes) > MaxExplanations { // the key itself is the last to be left out
		s.more = true
		slices.SortStableFunc(probes, func(a, b *probe) int { return trueFirst(a.own, b.own) })
		probes = probes[:MaxExplanations]
		slices.SortFunc(probes, compareProbes)
	}
	return probes
}

func compareProbes(a, b *probe) int {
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
