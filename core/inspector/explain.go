package inspector

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/keys"
	"github.com/jatah-io/jatah/internal/lib/keyscan"
	"github.com/jatah-io/jatah/internal/lib/parallel"
	"github.com/jatah-io/jatah/internal/spec"
)

// [Inspector.Explain] takes three steps. It searches the members for matching keys that are in use or were denied. It
// probes each key at the key's owner, which spends no token. Then it turns the facts into sentences.
// [Inspector.Baseline] uses the same probe to compare a key before and after a change.

// MaxExplanations is the maximum number of entries in the result of [Inspector.Explain].
const MaxExplanations = 50

const (
	// explainStep bounds each of the two steps of Explain: finding keys, and probing them.
	explainStep = 1500 * time.Millisecond
	// maxProbes is how many keys Explain probes concurrently.
	maxProbes = 64
)

// lookup returns a limit of this node, or any inline limit. The name of an inline limit is its definition, so this node
// need not have had a request for it.
func (in *Inspector) lookup(limit string) (*hybrid.Limiter, bool) {
	if l, ok := in.parts.Engine.Limits.Lookup(limit); ok {
		return l, true
	}
	inline, err := spec.Parse(limit)
	if err != nil {
		return nil, false
	}
	l, err := in.parts.Engine.Limits.PreviewInline(inline)
	return l, err == nil
}

// keyVariants returns the key, and its normalized form if that differs.
func keyVariants(q inspect.ExplainQuery) []string {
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

// KeyMatcher returns a function that reports whether the query covers a key.
func KeyMatcher(q inspect.ExplainQuery) func(key string) bool {
	names := keyVariants(q)
	return func(key string) bool {
		return slices.ContainsFunc(names, func(name string) bool {
			whole := scanRequest{Text: name, Whole: true}
			return whole.Matches(key)
		})
	}
}

// rank is lower for what a person on call should read sooner.
func rank(e *inspect.Explanation) int {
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

// Explain implements [inspect.Node].
func (in *Inspector) Explain(ctx context.Context, q inspect.ExplainQuery) (inspect.Explanations, error) {
	if err := hybrid.CheckKey(q.Key); err != nil {
		return inspect.Explanations{}, err
	}
	if in.parts.Leaving.Load() {
		return inspect.Explanations{}, hybrid.ErrClosed
	}
	s := &search{inspector: in, query: q, names: keyVariants(q), found: map[keyscan.Name]*probe{}}
	if !s.chooseLimits() {
		return inspect.Explanations{}, fmt.Errorf("%w: %q", hybrid.ErrUnknownLimit, q.Limit)
	}
	s.queryMembers(ctx)
	s.addOverrides()
	s.addOwnKey()
	probes := s.probeAll(ctx)

	now := time.Now()
	all := inspect.Explanations{More: s.more, Missing: s.missing, Lost: s.history.lostNames(),
		DenialsSince: s.history.completeSince(s.query.Limit)}
	savesNothing := sync.OnceValue(func() bool { return in.SavesNothing(ctx) })
	for _, k := range probes {
		for _, o := range append([]*Override{k.block, k.quotaOverride}, k.parentBlocks...) {
			if o != nil && o.Until.IsZero() && !o.At.IsZero() { // an override in the definition has no At
				o.unsaved = savesNothing()
			}
		}
		k.adopted = in.parts.Adopted(k.Limit)
		k.Text = k.sentences(now)
		k.Outlook = k.Text[0]
		all.Explanations = append(all.Explanations, k.Explanation)
	}
	if !slices.ContainsFunc(probes, (*probe).maySeeRequests) {
		if recent := in.collectActivity(ctx, activityRequest{Limit: s.query.Limit, Keys: s.names}); !recent.Seen {
			s.unseen = &recent
			all.Suggestions = recent.Similar
		}
	}
	all.Text = s.sentences(all.Explanations, now)
	return all, nil
}

// search is one call of Explain.
type search struct {
	inspector *Inspector
	query     inspect.ExplainQuery
	names     []string // see keyVariants
	limits    []string // that it looks through, sorted

	found      map[keyscan.Name]*probe
	groups     []Override // for keys whose first parts have the key among them
	unfit      []Override // of the key or its groups, which do not fit their limit
	history    denialHistory
	missing    []string
	more       bool
	incomplete bool         // the members' lists of keys in use may lack the key itself
	unseen     *keyActivity // nil unless no member has seen the key
}

// chooseLimits returns false for an unknown limit.
func (s *search) chooseLimits() bool {
	if name := s.query.Limit; name != "" {
		l, known := s.inspector.lookup(name)
		if !known || hybrid.IsReserved(name) {
			return false
		}
		s.query.Limit = l.Current().Name // an inline limit has several spellings
		s.limits = []string{s.query.Limit}
		return true
	}
	s.limits = slices.DeleteFunc(s.inspector.parts.Engine.Limits.Names(), hybrid.IsReserved)
	slices.Sort(s.limits)
	return true
}

// add returns the probe of a key, and creates it if necessary.
func (s *search) add(limit, key string) *probe {
	name := keyscan.Name{Limit: limit, Key: key}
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
		wg.Go(func() { scans[i] = s.inspector.scanAll(ctx, q) })
	}
	s.history = s.inspector.collectDenials(ctx, s.query)
	wg.Wait()

	s.missing = s.history.missing
	s.more = s.history.more
	for _, scan := range scans {
		for _, k := range scan.Keys {
			s.add(k.Name.Limit, k.Name.Key).InUse = true
		}
		s.missing = append(s.missing, scan.Missing...)
		truncated := scan.Last.Key != ""
		s.more = s.more || truncated
		s.incomplete = s.incomplete || truncated || !scan.Whole
	}
	slices.Sort(s.missing)
	s.missing = slices.Compact(s.missing)
	for _, r := range s.history.totals() {
		s.add(r.Limit, r.Key).setDenials(r)
	}
}

// addOverrides adds the keys that an override names.
func (s *search) addOverrides() {
	matches := KeyMatcher(s.query)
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
	for stored := range s.inspector.liveOverrides(s.query.Limit) {
		firstParts, _ := keys.SplitPrefix(stored.Prefix)
		isGroup := slices.ContainsFunc(firstParts, matches)
		if !isGroup && !matches(stored.Key) && !s.isInScope(&stored.Override) {
			continue
		}
		switch o := s.inspector.DescribeOverride(stored); {
		case s.inspector.CheckEffect(stored) != nil:
			s.unfit = append(s.unfit, o)
		case o.Unused != "": // it is displaced, and the timed override describes it
		case !isGroup && !matches(stored.Key): // addOwnKey finds it
		case isGroup:
			s.groups = append(s.groups, o)
		default:
			addKey(o.Limit, o.Key)
		}
	}
	for _, name := range s.limits {
		if l, ok := s.inspector.parts.Engine.Limits.Lookup(name); ok {
			for _, o := range l.Current().Overrides {
				addKey(name, o.Key)
			}
		}
	}
}

// isInScope reports whether the key begins with the prefix of an override, or is in its network.
func (s *search) isInScope(o *spec.Override) bool {
	if network, ok := cidr.Network(o.Key); ok {
		return cidr.Covers(network, s.query.Key)
	}
	return o.Prefix != "" && strings.HasPrefix(s.query.Key, o.Prefix)
}

// addOwnKey adds the key itself under each limit that may have something to say of it.
func (s *search) addOwnKey() {
	for _, limit := range s.limits {
		l, ok := s.inspector.lookup(limit)
		if !ok {
			continue
		}
		for _, key := range s.names {
			_, origin := l.OverrideFor(key)
			requested := s.query.Limit != "" && key == s.query.Key
			known := s.found[keyscan.Name{Limit: limit, Key: key}] != nil
			switch {
			case known:
			case requested || origin != spec.NoOverride:
				s.add(limit, key)
			case s.incomplete:
				s.add(limit, key).speculative = true
			}
		}
	}
}

// probeAll probes the keys, and returns those to show, in order.
func (s *search) probeAll(ctx context.Context) []*probe {
	ctx, cancel := context.WithTimeout(ctx, explainStep)
	defer cancel()
	probes := slices.Collect(maps.Values(s.found))
	// Speculative probes go last, so that the others finish if time runs out.
	sortFunc(probes, func(a, b *probe) int { return display.TrueFirst(!a.speculative, !b.speculative) })
	parallel.All(maxProbes, len(probes), func(i int) { probes[i].run(ctx, s.inspector) })

	probes = slices.DeleteFunc(probes, (*probe).foundNothing)
	sortFunc(probes, compareProbes)
	if len(probes) > MaxExplanations { // the key itself is the last to be left out
		s.more = true
		slices.SortStableFunc(probes, func(a, b *probe) int { return display.TrueFirst(a.own, b.own) })
		probes = probes[:MaxExplanations]
		sortFunc(probes, compareProbes)
	}
	return probes
}

func compareProbes(a, b *probe) int {
	return cmp.Or(rank(&a.Explanation)-rank(&b.Explanation), display.TrueFirst(a.own, b.own),
		b.LastDenied.Compare(a.LastDenied), cmp.Compare(a.Limit, b.Limit), cmp.Compare(a.Key, b.Key))
}
