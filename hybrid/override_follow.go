package hybrid

import (
	"context"
	"strings"
	"sync"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// A key may be near its limit under its new amounts, while other nodes have standing credit for it. So after a change
// of overrides, each owner looks at the keys that the change concerns. All other keys keep their standing credit.

// follow tells all who must know of a published change.
func (c *overrideChange) follow() {
	l, e := c.limit, c.limit.e
	l.lookAtAll(c.movedKeys)
	if mustStart := c.search.add(c.movedPrefixes); mustStart {
		e.loops.spawn(func() { l.searchPrefixes(&c.search) })
	}
	l.easedAt.Store(e.Now())
	if f := l.onOverrides.Load(); f != nil {
		(*f)()
	}
	e.markActive() // a sleeping tick must learn of a new end
}

// lookAtAll calls lookAt for some keys, and recalls the standing credit for those that are near their limit.
func (l *Limit) lookAtAll(keys []string) {
	anyNear := false
	for _, key := range keys {
		if isNear := l.lookAt(key); isNear {
			anyNear = true
		}
	}
	if anyNear {
		l.e.lowBalance.RecallAll(l.e.Now())
		l.e.syncs.SendRecalls()
	}
}

// lookAt peeks at a key, if this node owns it. That brings the key under its override, so that it refills at the new
// rate from now on. It also lists the key if it is near its limit.
func (l *Limit) lookAt(key string) (isNear bool) {
	var r request
	ok := r.init(l, key, owner.Peek, 0)
	if !ok || r.to != l.e.members.Self {
		return false
	}
	l.e.decide(l.e.Now(), &r.Request, &r.answer)
	return r.answer.Unconfirmed
}

// prefixSearch collects the prefixes whose keys an owner has still to look at. One search at a time serves them all.
type prefixSearch struct {
	mu      sync.Mutex
	waiting *prefixTree
	running bool
}

// add notes prefixes, and says whether the caller must start searchPrefixes.
func (s *prefixSearch) add(prefixes []string) (mustStart bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, prefix := range prefixes {
		s.waiting, _ = s.waiting.with(prefix, &overrideEntry{end: noEnd})
	}
	mustStart = s.waiting != nil && !s.running
	s.running = s.running || mustStart
	return mustStart
}

// next takes all waiting prefixes. If there are none, the search is over.
func (s *prefixSearch) next() *prefixTree {
	s.mu.Lock()
	defer s.mu.Unlock()
	prefixes := s.waiting
	s.waiting = nil
	s.running = prefixes != nil
	return prefixes
}

// searchPrefixes looks at this node's keys with the waiting prefixes. It reads the names of all records to find them.
func (l *Limit) searchPrefixes(s *prefixSearch) {
	e, name := l.e, l.Current().Name
	for prefixes := s.next(); prefixes != nil; prefixes = s.next() {
		var keys []string
		collect := func(limit, key string) {
			if limit == name && prefixes.matches(key) {
				keys = append(keys, strings.Clone(key))
			}
		}
		for partition := 0; partition < e.cfg.Ring.Partitions && !e.closed(); partition++ {
			keys = keys[:0]
			e.owner.Store.Scan(context.Background(), partition, collect, func() {})
			e.split.Store.Scan(context.Background(), partition, collect, func() {})
			l.lookAtAll(keys)
		}
	}
}
