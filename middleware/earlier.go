package middleware

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/pathtree"
)

// earlierRules remembers the rules that New has accepted so far. The checks of the next rule then compare it with a few
// of them, so that thousands of rules load in linear time.
type earlierRules struct {
	// An enforced rule is stored under the places of one of its needs, because it covers only rules with a need there.
	byNeed   pathtree.Tree[*rule]
	crowd    map[string]int // the number of rules at each place
	anywhere []*rule        // the enforced rules whose needs have no place

	keys         keyTable
	plans        map[string][]use // by planID: the first use, and the first that differs from it
	routesPassed map[string]bool  // the limits that checkRoutes has accepted
}

// A use is a limit of a rule.
type use struct {
	*RuleLimit
	rule *rule
}

func newEarlierRules() *earlierRules {
	return &earlierRules{
		crowd: map[string]int{}, keys: keyTable{}, plans: map[string][]use{}, routesPassed: map[string]bool{},
	}
}

func (e *earlierRules) add(r *rule) {
	for i := range r.Limits {
		u := use{&r.Limits[i], r}
		e.keys.add(u)
		id := u.planID()
		if known := e.plans[id]; len(known) == 0 || len(known) == 1 && known[0].differsInPlan(u.RuleLimit) {
			e.plans[id] = append(known, u)
		}
	}
	if r.DryRun || r.OnlyByName {
		return
	}
	places, ok := e.leastCrowded(r.needs)
	if !ok {
		e.anywhere = append(e.anywhere, r)
	}
	for _, place := range places {
		pathtree.Add(&e.byNeed, place, r)
		e.crowd[place]++
	}
}

// leastCrowded returns the places of the need that tells a rule apart best. ok is false if no need has places.
func (e *earlierRules) leastCrowded(needs []term) (best []string, ok bool) {
	fewest := 0
	for _, t := range needs {
		places, placed := t.places()
		crowd := 0
		for _, place := range places {
			crowd += e.crowd[place]
		}
		if placed && (!ok || crowd < fewest) {
			best, fewest, ok = places, crowd, true
		}
	}
	return best, ok
}

// covering returns the enforced rules that match every request that r matches, in order.
func (e *earlierRules) covering(r *rule) []*rule {
	found := slices.Clone(e.anywhere)
	for _, t := range r.needs {
		for t.kind == isAny { // it implies only what each operand implies
			t = t.terms[0]
		}
		if t.size() > 0 { // the same holds for its values
			found = pathtree.Append(&e.byNeed, found, t.spot(0))
		}
	}
	found = slices.DeleteFunc(found, func(earlier *rule) bool { return !earlier.covers(r) })
	slices.SortFunc(found, byPosition)
	return slices.Compact(found)
}

func byPosition(a, b *rule) int { return a.position - b.position }

// size returns the number of the term's values or networks.
func (t term) size() int { return len(t.values) + len(t.networks) }

// spot writes the i-th of them as a path, in which a narrower value lies below a wider one.
func (t term) spot(i int) string {
	spot := strconv.Itoa(int(t.kind))
	if t.kind == hasAddress {
		for _, b := range t.networks[i].Addr().AsSlice()[:t.networks[i].Bits()/8] {
			spot += "/" + strconv.Itoa(int(b))
		}
		return spot
	}
	spot += "/" + strings.TrimPrefix(t.values[i], "/")
	if t.equals != nil && !t.hasWildcard() {
		spot += "/" + *t.equals
	}
	return spot
}

// maxPlaces keeps long lists, such as the networks of a country, out of the tree. Few rules have one.
const maxPlaces = 100

// places returns prefixes such that each spot of a term that implies t begins with one. ok is false if it knows none.
func (t term) places() (places []string, ok bool) {
	switch {
	case t.kind == unknown, t.kind == isAll: // nothing is known to imply them
		return nil, true
	case t.kind == isAny:
		for _, inner := range t.terms {
			more, ok := inner.places()
			if !ok {
				return nil, false
			}
			places = append(places, more...)
		}
		return places, true
	case t.kind == hasPath && slices.Contains(t.values, "/*"), t.size() > maxPlaces:
		return nil, false
	}
	for i := range t.size() {
		places = append(places, strings.TrimSuffix(t.spot(i), "/*"))
	}
	return places, len(places) > 0
}

// planID is equal for the uses that count the same key of the same limit.
func (rl *RuleLimit) planID() string {
	id := rl.name
	for _, part := range rl.parts {
		id += fmt.Sprintf(" %p", part.keyPart)
	}
	return id
}

// differsInPlan reports whether two uses of a limit may give one key different quotas.
func (rl *RuleLimit) differsInPlan(other *RuleLimit) bool {
	selects := func(u *RuleLimit) bool { return u.Plan != nil || u.Quota != nil }
	return selects(rl) != selects(other) || rl.limiter().Explicit() != other.limiter().Explicit()
}

// A keyTable finds the uses of a limit whose keys may equal a given one. Rules that share a limit mostly tell their
// keys apart by constants, so the table groups them by limit, by the positions of their constants, and by their values.
// Among keys whose parts have the same kinds and constants, it keeps only the first.
type keyTable map[string]map[string]map[string][]use

func constantsOf(key []Key) (positions, values string) {
	for i, part := range key {
		if part.constant != nil {
			positions += fmt.Sprint(i, " ")
			values += *part.constant + " "
		}
	}
	return positions, values
}

func (t keyTable) add(u use) {
	positions, values := constantsOf(u.parts)
	if t[u.name] == nil {
		t[u.name] = map[string]map[string][]use{}
	}
	if t[u.name][positions] == nil {
		t[u.name][positions] = map[string][]use{}
	}
	sameKind := func(a, b Key) bool {
		sameSource := a.claimed == b.claimed && a.address == b.address && a.subnet == b.subnet
		return mayEqual(a, b) && sameSource && a.term.kind == b.term.kind
	}
	group := t[u.name][positions]
	if !slices.ContainsFunc(group[values], func(o use) bool { return slices.EqualFunc(o.parts, u.parts, sameKind) }) {
		group[values] = append(group[values], u)
	}
}

// sharing returns the uses that may count a key of u, in no particular order.
func (t keyTable) sharing(u *RuleLimit) (found []use) {
	consider := func(uses []use) {
		for _, other := range uses {
			if slices.EqualFunc(u.parts, other.parts, mayEqual) {
				found = append(found, other)
			}
		}
	}
	ownPositions, ownValues := constantsOf(u.parts)
	for positions, group := range t[u.name] {
		if positions == ownPositions {
			consider(group[ownValues])
			continue
		}
		for _, uses := range group {
			consider(uses)
		}
	}
	return found
}
