package parts

import (
	"sync"

	"github.com/jatah-io/jatah/internal/lib/cidr"
)

// A KeyForm describes the keys that some rules give to a limit. Nodes send it to each other, so only add to its end.
type KeyForm struct {
	HasWidths bool        // false for Envoy's rules, which do not know whether a value is an address
	Widths    cidr.Widths // how much of a client's address the keys keep
	Hashed    bool        // the key of some rule has a hashed part
	Plain     bool        // the key of some rule has none, and is not only an address
}

// Join returns the form of the rules of both f and g.
func (f KeyForm) Join(g KeyForm) KeyForm {
	return KeyForm{f.HasWidths || g.HasWidths, f.Widths.Finest(g.Widths), f.Hashed || g.Hashed, f.Plain || g.Plain}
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
