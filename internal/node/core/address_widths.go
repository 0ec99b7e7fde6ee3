package core

import (
	"sync"

	"github.com/jatah-io/jatah/internal/lib/cidr"
)

// AddressWidths records how much of a client's address the rule sets of a node put into the keys of each limit.
// The zero value is empty, and it is safe for concurrent use.
type AddressWidths struct {
	mu sync.Mutex
	// sets counts the rule sets with each width, by limit. A list of the sets would grow with each one that a program
	// drops without replacing it.
	sets map[string]map[cidr.Widths]int
}

// Add records the widths of a rule set, by limit, until remove is called. Do not change byLimit afterwards. A second
// call of remove does nothing.
func (a *AddressWidths) Add(byLimit map[string]cidr.Widths) (remove func()) {
	a.count(byLimit, 1)
	return sync.OnceFunc(func() { a.count(byLimit, -1) })
}

func (a *AddressWidths) count(byLimit map[string]cidr.Widths, change int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.sets == nil {
		a.sets = map[string]map[cidr.Widths]int{}
	}
	for limit, w := range byLimit {
		if a.sets[limit] == nil {
			a.sets[limit] = map[cidr.Widths]int{}
		}
		if a.sets[limit][w] += change; a.sets[limit][w] == 0 {
			delete(a.sets[limit], w)
		}
		if len(a.sets[limit]) == 0 {
			delete(a.sets, limit)
		}
	}
}

// Of returns the finest widths of a limit. hasRules is false if no rule uses it.
func (a *AddressWidths) Of(limit string) (finest cidr.Widths, hasRules bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for w := range a.sets[limit] {
		finest = finest.Finest(w)
	}
	return finest, len(a.sets[limit]) > 0
}
