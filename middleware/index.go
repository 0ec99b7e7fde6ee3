package middleware

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/normalize"
)

// An index spares a request most of the rules that it cannot match. It only narrows the search: the conditions decide.
// This file builds an index, and search.go reads it.
type index struct {
	limiting, exempting *fork // apart, because an exempt rule reads the request literally
	byName              map[string][]*rule
}

// A fork has rules whose first n conditions are equal, and groups them by the next condition.
type fork struct {
	rest    []*rule // those that are in no branch
	paths   *pathNode
	headers []*headerNode
	others  []*branch // each of them is tested
}

// A branch has the rules of a fork whose next conditions are equal.
type branch struct {
	condition *Condition
	rules     []*rule
	next      *fork // nil if it would not narrow the rules further
}

// A pathNode has the branches with a pattern that begins with certain elements.
type pathNode struct {
	element  string                 // the last of these elements
	branches []*branch              // those whose pattern has no more elements, except for a final / or /*
	rules    []*rule                // of all branches here and below
	children map[string][]*pathNode // by their element in lower case
	any      *pathNode              // the child for *
	longest  int                    // of the children's elements, in bytes
}

// A headerNode has the branches that require a value of one header.
type headerNode struct {
	name    string
	byValue map[string][]*branch // by headerKey
	rules   []*rule              // of all its branches
}

// fewRules is the most rules that are tried faster one by one than through a fork.
const fewRules = 3

// newIndex returns an index of rules, which are in order. So are all lists of rules in the index.
func newIndex(rules []*rule) *index {
	x := &index{byName: map[string][]*rule{}}
	var limiting, exempting []*rule
	for _, r := range rules {
		x.byName[r.Name] = []*rule{r}
		switch {
		case r.OnlyByName:
		case r.Exempt:
			exempting = append(exempting, r)
		default:
			limiting = append(limiting, r)
		}
	}
	x.limiting, x.exempting = newFork(limiting, 0), newFork(exempting, 0)
	return x
}

// newFork returns the fork of rules that have the same conditions before the one at depth.
func newFork(rules []*rule, depth int) *fork {
	if len(rules) <= fewRules {
		return &fork{rest: rules}
	}
	branchOf, all := branchesOf(rules, depth)
	f := new(fork)
	for i, r := range rules {
		if b := branchOf[i]; b == nil || !f.add(b, r) {
			f.rest = append(f.rest, r)
		}
	}
	for _, b := range all {
		if next := newFork(b.rules, depth+1); len(next.rest) < len(b.rules) {
			b.next = next
		}
	}
	return f
}

// branchesOf groups rules by their condition at depth. It returns the branch of each rule, or nil, and all branches.
func branchesOf(rules []*rule, depth int) (branchOf []*branch, all map[string]*branch) {
	branchOf, all = make([]*branch, len(rules)), map[string]*branch{}
	for i, r := range rules {
		if depth >= len(r.when) {
			continue
		}
		id, ok := r.when[depth].term.identity()
		if !ok {
			continue
		}
		if all[id] == nil {
			all[id] = &branch{condition: &r.when[depth]}
		}
		branchOf[i] = all[id]
		all[id].rules = append(all[id].rules, r)
	}
	return branchOf, all
}

// identity returns a text that is equal only for conditions that behave alike. ok is false if the term does not tell:
// a function may do anything, and each spelling of a network is an ambiguity of its own.
func (t term) identity() (id string, ok bool) {
	if t.kind == unknown || t.kind == hasAddress {
		return "", false
	}
	id = fmt.Sprintf("%d%q", t.kind, t.values)
	if t.equals != nil {
		id += fmt.Sprintf("=%q", *t.equals)
	}
	for _, inner := range t.terms {
		more, ok := inner.identity()
		if !ok {
			return "", false
		}
		id += "(" + more + ")"
	}
	return id, true
}

// alternatives returns the paths and exact header values of which t needs one. It returns nil for other conditions.
func (t term) alternatives() (all []term) {
	if t.kind == hasPath || t.equals != nil && !t.hasWildcard() {
		return []term{t}
	}
	if t.kind != isAny {
		return nil
	}
	for _, inner := range t.terms {
		more := inner.alternatives()
		if more == nil {
			return nil
		}
		all = append(all, more...)
	}
	return all
}

// add makes the next rule, which belongs to b, reachable from f. It reports false if the branch is not worth a test.
func (f *fork) add(b *branch, r *rule) bool {
	alternatives := b.condition.term.alternatives()
	if alternatives == nil && len(b.rules) > fewRules {
		if r == b.rules[0] {
			f.others = append(f.others, b)
		}
		return true
	}
	for _, t := range alternatives {
		if t.kind == hasPath {
			f.addPaths(t.values, b, r)
		} else {
			f.addHeader(t.values[0], *t.equals, b, r)
		}
	}
	return alternatives != nil
}

func (f *fork) addPaths(patterns []string, b *branch, r *rule) {
	if f.paths == nil {
		f.paths = new(pathNode)
	}
	for _, pattern := range patterns {
		elements := strings.Split(pattern, "/")[1:]
		if last := elements[len(elements)-1]; last == "*" || last == "" { // /a/* and /a/ also match /a
			elements = elements[:len(elements)-1]
		}
		n := f.paths
		n.rules = appendNew(n.rules, r)
		for _, element := range elements {
			n = n.child(element)
			n.rules = appendNew(n.rules, r)
		}
		if r == b.rules[0] {
			n.branches = appendNew(n.branches, b)
		}
	}
}

func (n *pathNode) child(element string) *pathNode {
	if element == "*" {
		if n.any == nil {
			n.any = new(pathNode)
		}
		return n.any
	}
	key := normalize.Fold(element)
	for _, child := range n.children[key] {
		if child.element == element {
			return child
		}
	}
	if n.children == nil {
		n.children = map[string][]*pathNode{}
	}
	child := &pathNode{element: element}
	n.children[key] = append(n.children[key], child)
	n.longest = max(n.longest, len(element))
	return child
}

func (f *fork) addHeader(name, value string, b *branch, r *rule) {
	i := slices.IndexFunc(f.headers, func(h *headerNode) bool { return h.name == name })
	if i < 0 {
		i = len(f.headers)
		f.headers = append(f.headers, &headerNode{name: name, byValue: map[string][]*branch{}})
	}
	h, key := f.headers[i], headerKey(name, value)
	h.rules = appendNew(h.rules, r)
	if r == b.rules[0] {
		h.byValue[key] = appendNew(h.byValue[key], b)
	}
}

// headerKey is equal for all values of a header that HeaderIs may take for the same.
func headerKey(name, value string) string { return normalize.Fold(normalizeHeader(name, value)) }

// appendNew appends v, unless the list ends in it.
func appendNew[T comparable](list []T, v T) []T {
	if len(list) > 0 && list[len(list)-1] == v {
		return list
	}
	return append(list, v)
}
