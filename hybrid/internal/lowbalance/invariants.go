package lowbalance

import "fmt"

// Audit checks that the list still fits into the messages that carry it.
func (l *Set) Audit() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.keys) > l.capacity() {
		return fmt.Errorf("the low-balance set has %d keys, but a capacity of %d", len(l.keys), l.capacity())
	}
	return nil
}
