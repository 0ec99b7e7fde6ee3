package main

import (
	"fmt"
	"sync"

	"github.com/jatah-io/jatah/client"
)

// A node keeps each denied key for a day, so its denial history cannot level off within a soak. This file tells that
// growth from a leak.

const (
	// mostPerKey is the most that the budget counts for a denied key of a soak: 448 bytes, its limit and its name.
	mostPerKey = 512
	// certainPart is the part of the counted bytes that the heap certainly holds, because an entry alone takes 208.
	// The budget counts generously, so a credit of all its bytes would hide a leak.
	certainPart = 0.4
)

// historyBound returns the bound of the denial history at a node without max_memory: 32 MiB, or less in a container.
func historyBound(one reading) float64 { return min(32<<20, one[mBudget]/14) }

// checkHistoryBound checks that the denial history of a node has stayed within its bound.
func (r *run) checkHistoryBound(name string, readings []reading) {
	for _, one := range readings {
		if bound := historyBound(one); one[mHistory] > bound {
			r.brokenf("%s: the denial history has %.0f bytes, and its bound is %.0f", name, one[mHistory], bound)
			return
		}
	}
}

// historyGrowth returns the bytes of heap that the denial history has certainly gained between two windows of readings.
//
// The node's own count is not enough, because the history itself could leak. So a history that has grown by more than
// the newly denied keys explain gets no credit at all.
func historyGrowth(first, last []reading) float64 {
	counted := median(last, mHistory) - median(first, mHistory)
	keys := median(last, keysDenied) - median(first, keysDenied)
	if counted > keys*mostPerKey {
		return 0
	}
	return counted * certainPart
}

// deniedKeys is the set of keys that the load has seen denied. The zero value is ready, and is safe for concurrent use.
type deniedKeys struct {
	mu   sync.Mutex
	keys map[string]bool
}

// note adds the key if the decision is a denial.
func (s *deniedKeys) note(limit string, key client.Key, d client.Decision) {
	if d.OK || d.Err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys == nil {
		s.keys = map[string]bool{}
	}
	s.keys[fmt.Sprint(limit, key)] = true
}

func (s *deniedKeys) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.keys)
}
