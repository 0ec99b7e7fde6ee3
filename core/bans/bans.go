// Package bans keeps the bans of a node's rules, and shares the long ones with the cluster:
//
//  1. The node that has made a ban offers it to the distributor, which is the first stateful node that answers.
//  2. The distributor sends one batch a second to all nodes, the longest bans first.
//  3. The first node repeats its offer until it sees the ban in a batch, so the distributor may crash or drop bans.
//  4. A node that starts later inherits the bans from one that has them.
//
// Delivery is best effort, because the limit holds without the ban. Messages carry durations, so clocks need not agree.
// No goroutine or timer exists while there is nothing to send or to inherit.
//
// Store.mu comes before the lock of a shard, and neither is held during I/O. A request takes Store.mu only if it begins
// a ban that is shared.
package bans

import (
	"context"
	"hash/maphash"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// A Scope says where a ban applies. It includes the limit, because two services may both have a rule named "login".
type Scope struct {
	Rule, Limit string
	DryRun      bool // a rule in dry run neither shares nor receives bans
}

// Store holds the bans of one node. It is safe for concurrent use.
type Store struct {
	id         uint64 // random, and not 0
	topics     *fanout.Topics
	alone      bool
	inDryRun   func(limit string) bool
	now        func() clock.Instant
	table      *banTable
	normalize  atomic.Pointer[func(key string) string]
	adminCalls chan struct{} // a semaphore: see maxAdminCalls

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	senders sync.WaitGroup

	mu      sync.Mutex
	scopes  map[Scope]*Scope
	lifts   recentLifts
	offers  queue // the bans of this node that no batch has had yet
	batches queue // at the distributor: the bans for the next batches
}

// New returns the Store of a node, and serves its topics. A node that runs alone shares nothing.
// The bans of a limit are suspended while inDryRun reports true for it. now is the clock of the node's limits, in
// nanoseconds, so that a ban and its limit agree on how much time has passed.
func New(topics *fanout.Topics, alone bool, now func() clock.Instant, inDryRun func(limit string) bool) *Store {
	s := &Store{
		id: rand.Uint64() | 1, topics: topics, alone: alone, now: now, table: newBanTable(maxBans),
		scopes: map[Scope]*Scope{}, lifts: recentLifts{seed: maphash.MakeSeed()},
		adminCalls: make(chan struct{}, maxAdminCalls), inDryRun: inDryRun,
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.offers = queue{send: s.offer, repeats: true}
	s.batches = queue{send: s.broadcast}
	topics.Handle(offerTopic, s.serveEach(s.acceptOffer))
	topics.Handle(batchTopic, s.serveEach(s.receive))
	topics.Handle(adminTopic, s.serveAdmin)
	topics.Handle(inheritTopic, fanout.Typed(s.serveInherit))
	return s
}

// Close stops sharing bans, and waits for the goroutines that send them.
func (s *Store) Close() {
	s.mu.Lock()
	s.cancel() // under the lock, so that no sender starts after it
	s.mu.Unlock()
	s.senders.Wait()
}

// Register returns the one pointer that stands for a scope. The node ignores the bans of scopes that were never
// registered, so an attack on another service cannot evict its own.
func (s *Store) Register(scope Scope) *Scope {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.scopes[scope] == nil {
		s.scopes[scope] = &scope
		if !s.alone && !scope.DryRun && s.ctx.Err() == nil {
			s.senders.Go(func() { s.inherit(&scope) })
		}
	}
	return s.scopes[scope]
}

// Remaining returns the rest of a key's ban, or 0, and the time until the limit would admit the last denied request.
func (s *Store) Remaining(scope *Scope, key string) (remaining, limitWait time.Duration) {
	ban, wait := s.table.remaining(s.now(), banKey{scope, key})
	if ban > 0 && s.inDryRun(scope.Limit) {
		return 0, 0
	}
	return ban, wait
}

// Deny counts a denial, and returns the rest of the key's ban, or 0. It never waits for the network.
func (s *Store) Deny(scope *Scope, key string, d Denial, p *Policy) time.Duration {
	k := banKey{scope, key}
	remaining, share := s.table.deny(s.now(), k, d, p)
	if share && !scope.DryRun && !s.alone {
		s.share(k)
	}
	return remaining
}

// NoteReset forgets how long a limit would have denied a key, so that a banned client is told only the rest of its ban.
func (s *Store) NoteReset(limit, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, scope := range s.scopes {
		if scope.Limit == limit {
			s.table.clearWait(banKey{scope, key})
		}
	}
}

// List returns this node's keys of a rule, the longest bans first. "" means all rules.
func (s *Store) List(rule string) []State {
	now, wall := s.now(), time.Now().Round(0) // they differ if the wall clock was set back
	return s.table.list(now, rule, func(ns clock.Instant) time.Time { return wall.Add(ns.Sub(now)) })
}
