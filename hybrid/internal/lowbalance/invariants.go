package lowbalance

import "fmt"

// Audit checks that the set still fits into the messages that carry it.
func (s *Set) Audit() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.keys) > s.capacity() {
		return fmt.Errorf("the low-balance set has %d keys, but a capacity of %d", len(s.keys), s.capacity())
	}
	return nil
}
