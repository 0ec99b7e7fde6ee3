// Package sources decides which definition of a limit applies. It has no I/O or clock, and knows neither the engine nor
// the cluster.
//
// A name gets the definition of the first source that has one which fits its parents. The result depends only on what
// the sources hold, and never on the order of changes, so all nodes with the same sources agree.
package sources

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/jatah-io/jatah/internal/lib/lazymap"
	"github.com/jatah-io/jatah/internal/spec"
)

// Source is where a definition comes from. A lower one takes precedence.
type Source uint8

// The sources.
const (
	Servers   Source = iota // on an instance: the own limits of its servers
	Own                     // on a stateful node: its file
	Published               // Publish, on any node
	Instance                // on an instance: its file, whose limits are defaults there
	Default                 // Define
	Adopted                 // on a stateful node: what most of the instances define
	none
)

// String returns the name that the log uses.
func (s Source) String() string {
	return [...]string{"servers", "own", "published", "own", "default", "adopted", "none"}[s]
}

// blameOrder is the order in which sources give way if a chain of parents is invalid. Published limits are first,
// because two nodes can publish what conflicts, and that must not take a node's own chains down too.
var blameOrder = []Source{Published, Servers, Own, Instance, Default, Adopted}

// Set holds the definitions of all sources. Each must be valid by itself, and must not be modified. The zero value is
// empty. The caller serializes Put and Resolve, and the other methods may run at any time.
type Set struct {
	bySource [none]lazymap.Map[string, *spec.Spec]
	children map[string]bool // the names that have a parent in any source
}

// Get returns the definition that one source has for a name, or nil.
func (s *Set) Get(source Source, name string) *spec.Spec {
	l, _ := lazymap.Load(&s.bySource[source], name)
	return l
}

// Has reports whether a source has exactly this definition.
func (s *Set) Has(source Source, l spec.Spec) bool {
	old := s.Get(source, l.Name)
	return old != nil && old.Equal(l)
}

// First returns the first definition of a name in this source or a later one, or nil. It ignores the parents.
func (s *Set) First(source Source, name string) (*spec.Spec, Source) {
	for ; source < none; source++ {
		if l := s.Get(source, name); l != nil {
			return l, source
		}
	}
	return nil, none
}

// All yields the definitions of a source by name, in no order. The loop may call Put.
func (s *Set) All(source Source) iter.Seq2[string, *spec.Spec] {
	return lazymap.All(&s.bySource[source])
}

// Len counts the definitions of a source.
func (s *Set) Len(source Source) int { return lazymap.Len(&s.bySource[source]) }

// Put sets the definition of a name in one source, or removes it if l is nil. An equal definition keeps its pointer, so
// that callers can detect a change by comparing pointers.
func (s *Set) Put(source Source, name string, l *spec.Spec) {
	if l == nil {
		lazymap.Delete(&s.bySource[source], name)
	} else if !s.Has(source, *l) {
		lazymap.Store(&s.bySource[source], name, l)
	}
	if s.children == nil {
		s.children = map[string]bool{}
	}
	delete(s.children, name)
	for source := range none {
		if l := s.Get(source, name); l != nil && l.Parent != "" {
			s.children[name] = true
		}
	}
}

// Definition is a limit together with its source.
type Definition struct {
	Limit  *spec.Spec // nil: the name is undefined
	Source Source
}

// Choice is the definition that applies to one name.
type Choice struct {
	Name string
	Definition
	Skipped error // why the definition of an earlier source does not fit its parents

	parents int
}

// Resolve returns the choices for the changed names, and for all limits with a parent, because any change may break or
// mend a chain. They are in the order in which they can be put into use: parents before their children, and undefined
// names last, because those may have been parents until now.
func (s *Set) Resolve(changed ...string) []*Choice {
	choices := map[string]*Choice{}
	for _, name := range slices.AppendSeq(slices.Clip(changed), maps.Keys(s.children)) {
		c := &Choice{Name: name}
		c.Limit, c.Source = s.First(Servers, name)
		choices[name] = c
	}
	// Each round moves some names to a later source, so the loop ends.
	for unfit := s.findUnfit(choices); len(unfit) > 0; unfit = s.findUnfit(choices) {
		for _, c := range unfit {
			c.Limit, c.Source = s.First(c.Source+1, c.Name)
		}
	}
	return slices.SortedFunc(maps.Values(choices), func(a, b *Choice) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.Name, b.Name))
	})
}

func (c *Choice) rank() int {
	if c.Limit == nil {
		return spec.MaxParents + 1
	}
	return c.parents
}

// findUnfit returns the choices that do not fit their parents, from the first source in blameOrder that has any. It
// records the result of each check in its choice.
func (s *Set) findUnfit(choices map[string]*Choice) (unfit []*Choice) {
	find := func(name string) *spec.Spec {
		if c := choices[name]; c != nil {
			return c.Limit
		}
		l, _ := s.First(Servers, name) // it has no parent, so it always fits
		return l
	}
	for _, source := range blameOrder {
		for _, c := range choices {
			if c.Source != source {
				continue
			}
			var err error
			if c.parents, err = spec.CheckParents(c.Limit, find); err != nil {
				c.Skipped = err
				unfit = append(unfit, c)
			}
		}
		if len(unfit) > 0 {
			break
		}
	}
	return unfit
}
