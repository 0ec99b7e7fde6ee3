package hybrid

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrParent says that the parent of a limit has been removed: nothing passes under the limit until it is defined again.
var ErrParent = errors.New("hybrid: the parent of the limit is not defined any more")

// MaxParents is how long a chain of parents may be.
const MaxParents = 8

// Parent is the limit that this one is under, nil: none. A take is then the same take on both, of the parent's one key that all
// children share: the parent's name.
func (l *Limit) Parent() *Limit { return l.parent.Load() }

// BeginUnder starts a take of a limit that has a parent: the same take on both, charged together or not at all. Finish gives one
// Decision.
func (l *Limit) BeginUnder(key string, cost int64) *All { return l.e.BeginAll([]Take{{l, key, cost}}) }

// up is Parent, found anew where the parent was removed and defined again.
func (l *Limit) up() (*Limit, error) {
	for {
		p := l.parent.Load()
		if p == nil || !p.gone.Load() {
			return p, nil
		}
		s := l.def.Load()
		if q, ok := l.e.Lookup(s.Parent); ok {
			l.parent.CompareAndSwap(p, q)
			return q, nil
		}
		if l.parent.Load() == p { // else the limit was put under another, or none, and then p was removed
			return nil, fmt.Errorf("%w: %q under %q", ErrParent, s.Name, s.Parent)
		}
	}
}

// findParent is the parent of a limit that is about to be defined; all parents above must be known and none may be the limit.
func (e *Engine) findParent(s *Spec) (first *Limit, err error) {
	if _, err := CheckParents(s, e.specOf); err != nil || s.Parent == "" {
		return nil, err
	}
	first, _ = e.limits.Load(s.Parent)
	return first, nil
}

// specOf is the definition of a limit now, nil: there is none.
func (e *Engine) specOf(name string) *Spec {
	if l, ok := e.Lookup(name); ok {
		return l.def.Load()
	}
	return nil
}

// CheckParents returns how many parents are above a limit, or what is wrong with them. It has all rules on chains of
// parents. spec finds a definition, or returns nil.
func CheckParents(s *Spec, spec func(name string) *Spec) (depth int, err error) {
	chain := []string{s.Name}
	refuse := func(format string, args ...any) (int, error) {
		return 0, fmt.Errorf("%w %q: %s", ErrSpec, s.Name, fmt.Sprintf(format, args...))
	}
	path := func() string { return `"` + strings.Join(chain, `" under "`) + `"` }
	for child := s; child.Parent != ""; depth++ {
		name := child.Parent
		parent, circle := spec(name), slices.Contains(chain, name)
		chain = append(chain, name)
		switch {
		case name == s.Name:
			return refuse("its parents lead back to itself: %s", path())
		case circle:
			return refuse("its parents lead into a circle: %s", path())
		case depth == MaxParents:
			return refuse("it has more than %d parents: %s", MaxParents, path())
		case parent == nil:
			return refuse("the parent %q of %q is not defined on this node; define it first", name, child.Name)
		case parent.permits():
			return refuse("the parent %q counts permits, not tokens", name)
		}
		child = parent
	}
	return depth, nil
}
