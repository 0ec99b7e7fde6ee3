package rules

import (
	"maps"
	"slices"
)

// ignoredFields are the fields of a descriptor that Jatah accepts but does not implement, with the alternative.
var ignoredFields = map[string]string{
	"metadata":        "responses carry no dynamic metadata, so do not route by it",
	"detailed_metric": "values never become labels of metrics, so use jatah top",
	"value_to_metric": "values never become labels of metrics, so use jatah top",
}

// warnIgnored warns about one of ignoredFields. It does so once per file, because most files repeat these fields.
func (p *parser) warnIgnored(at Place, name string) {
	if !p.ignored[name] {
		p.ignored[name] = true
		p.warn(at, "%s has no effect in Jatah: %s", name, ignoredFields[name])
	}
}

// lint warns about the rules that can have no effect, and about those in shadow_mode that switch off another. It needs
// all files, because they are merged.
func (p *parser) lint() {
	type ruleName struct{ domain, name string }
	named, enforced := map[ruleName]bool{}, map[ruleName]bool{}
	for _, r := range p.set.rules {
		named[ruleName{r.Domain, r.Name}] = true
		if r.enforces() {
			enforced[ruleName{r.Domain, r.Name}] = true
		}
	}
	for _, r := range p.set.rules {
		for _, name := range r.Replaces {
			if !named[ruleName{r.Domain, name}] {
				p.warn(r.Place, "replaces has no effect: no rule of this domain is named %q", name)
			} else if r.Shadow && enforced[ruleName{r.Domain, name}] {
				p.warn(r.Place, "even in shadow_mode, replaces switches off the rule %q: "+
					"remove replaces until you enforce this rule", name)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.set.domains)) {
		p.lintChildren(&p.set.domains[name].root)
	}
}

func (p *parser) lintChildren(parent *descriptor) {
	for _, id := range slices.Sorted(maps.Keys(parent.children)) {
		d := parent.children[id]
		isEmpty := d.rule == nil && len(d.children) == 0 && !d.choosesHash
		if winner := parent.shadowingWildcard(d); winner != nil {
			p.warn(d.place, "the wildcard at %s takes precedence for all values of this descriptor: "+
				"remove one, or put the narrower wildcard first", winner.place)
		} else if isEmpty && !parent.exempts(d) {
			p.warn(d.place, "the descriptor has no rate_limit, and exempts its values from no other rule: "+
				"add one, or check the indentation")
		} else if hidden := parent.hiddenByShadowMode(d); hidden != nil {
			p.warn(d.place, "even in shadow_mode, this descriptor switches off the rule at %s for its values: "+
				"to keep that limit, try the new one under a descriptor key of its own", hidden.Place)
		}
		p.lintChildren(d)
	}
}

// shadowingWildcard returns the wildcard that gets all entries of a child, or nil. A wildcard that matches the text of
// another pattern also matches all of its values, since only a * can match a *.
func (d *descriptor) shadowingWildcard(child *descriptor) *descriptor {
	pattern := child.id
	switch {
	case child.isWildcard():
	case child.id == child.key:
		pattern += "_*"
	default:
		return nil // an exact value always wins
	}
	if first := d.wildcardFor(child.key, []byte(pattern)); first != child {
		return first
	}
	return nil
}

// exempts reports whether another child could get the entries of child, if that did not exist.
func (d *descriptor) exempts(child *descriptor) bool {
	sameKey := func(w *descriptor) bool { return w != child && w.key == child.key }
	hasValue := child.id != child.key
	return hasValue && (d.children[child.key] != nil || slices.ContainsFunc(d.wildcards, sameKey))
}

// hiddenByShadowMode returns the enforcing rule that would get the entries of a child in shadow_mode, or nil. Match
// does not fall through to that rule, because the files of envoyproxy/ratelimit must keep their meaning.
func (d *descriptor) hiddenByShadowMode(child *descriptor) *RateLimit {
	hasValue := child.id != child.key
	if child.rule == nil || !child.rule.Shadow || !hasValue {
		return nil
	}
	next := d.children[child.key]
	wider := func(w *descriptor) bool { return w != child && w.isFor(child.key) && w.matches([]byte(child.id)) }
	if i := slices.IndexFunc(d.wildcards, wider); i >= 0 {
		next = d.wildcards[i]
	}
	if next == nil || !next.rule.enforces() {
		return nil
	}
	return next.rule
}

// enforces reports whether r exists and can deny a call.
func (r *RateLimit) enforces() bool { return r != nil && !r.Shadow && r.Kind != Unlimited }
