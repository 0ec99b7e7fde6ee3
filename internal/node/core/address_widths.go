package core

import (
	"sync"

	"github.com/jatah-io/jatah/internal/lib/cidr"
)

// AddressWidths records how much of a client's address the rules of a node put into the keys of each limit. It keeps
// the finest widths of all rules so far, because nobody tells the node when a rule set is no longer used.
// The zero value is empty, and it is safe for concurrent use.
type AddressWidths struct {
	mu      sync.Mutex
	byLimit map[string]cidr.Widths
}

// Add records the key of a rule.
func (a *AddressWidths) Add(limit string, w cidr.Widths) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byLimit == nil {
		a.byLimit = map[string]cidr.Widths{}
	}
	a.byLimit[limit] = a.byLimit[limit].Finest(w)
}

// Of returns the widths of a limit. hasRules is false if no rule has used it.
func (a *AddressWidths) Of(limit string) (w cidr.Widths, hasRules bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	w, hasRules = a.byLimit[limit]
	return w, hasRules
}
