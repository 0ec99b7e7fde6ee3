package core

import (
	"sync"

	"github.com/jatah-io/jatah/internal/lib/cidr"
)

// A KeyForm describes the keys that some rules give to a limit. Nodes send it to each other, so only add to its end.
type KeyForm struct {
	HasRules bool
	Widths   cidr.Widths // how much of a client's address the keys keep
	Hashes   bool        // the key of some rule has a hashed part
	Opaque   bool        // the key of every rule has one, or is only an address
}

// Join returns the form of the rules of both f and other.
func (f KeyForm) Join(other KeyForm) KeyForm {
	if !f.HasRules {
		return other
	}
	if other.HasRules {
		f.Widths, f.Hashes, f.Opaque = f.Widths.Finest(other.Widths), f.Hashes || other.Hashes, f.Opaque && other.Opaque
	}
	return f
}

// KeyForms records the forms that the rule sets of a node give to the keys of each limit. The zero value is empty, and
// it is safe for concurrent use.
type KeyForms struct {
	mu sync.Mutex
	// sets counts the rule sets with each form, by limit. A list of the sets would grow with each one that a program
	// drops without replacing it.
	sets map[string]map[KeyForm]int
}

// Add records the forms of a rule set, by limit, until remove is called. Do not change byLimit afterwards. A second
// call of remove does nothing.
func (a *KeyForms) Add(byLimit map[string]KeyForm) (remove func()) {
	a.count(byLimit, 1)
	return sync.OnceFunc(func() { a.count(byLimit, -1) })
}

func (a *KeyForms) count(byLimit map[string]KeyForm, change int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.sets == nil {
		a.sets = map[string]map[KeyForm]int{}
	}
	for limit, form := range byLimit {
		if a.sets[limit] == nil {
			a.sets[limit] = map[KeyForm]int{}
		}
		if a.sets[limit][form] += change; a.sets[limit][form] == 0 {
			delete(a.sets[limit], form)
		}
		if len(a.sets[limit]) == 0 {
			delete(a.sets, limit)
		}
	}
}

// Of returns the form of all rules that use a limit.
func (a *KeyForms) Of(limit string) (all KeyForm) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for form := range a.sets[limit] {
		all = all.Join(form)
	}
	return all
}
