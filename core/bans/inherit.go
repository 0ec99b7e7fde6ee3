package bans

import (
	"context"
	"time"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// A deployment replaces every node that knows a ban, so a node that registers a scope inherits its bans from another.
// It asks all nodes how many they have, and then only the one with the most for the bans themselves. Both requests go
// to all nodes, because an instance cannot call another.

const (
	inheritTopic = "jatah.bans.inherit"
	// inheritAttempts is how many times, a sendInterval apart, a node that has reached no other node asks again.
	inheritAttempts = 60
	// maxInheritedBytes is enough for about 10,000 bans of addresses.
	maxInheritedBytes = fanout.MaxResponse - 1024
)

type inheritRequest struct {
	Rule, Limit string
	Donor       uint64 // the Store that is to send its bans; 0: none
}

type inheritResponse struct {
	Store uint64
	Count int
	Bans  []sharedBan // only from the donor
}

// inherit gets the bans of a scope from the node that has the most.
func (s *Store) inherit(scope *Scope) {
	for range inheritAttempts {
		if s.tryInherit(inheritRequest{Rule: scope.Rule, Limit: scope.Limit}) {
			return
		}
		if !chans.Sleep(s.ctx.Done(), sendInterval) {
			return
		}
	}
}

// tryInherit returns false if no other node has responded, or if the donor has not.
func (s *Store) tryInherit(q inheritRequest) (done bool) {
	counts := s.askOthers(q)
	most := 0
	for _, a := range counts {
		if a.Count > most {
			most, q.Donor = a.Count, a.Store
		}
	}
	if most == 0 {
		return len(counts) > 0
	}
	for _, a := range s.askOthers(q) {
		s.applyEach(a.Bans, s.receive)
		done = done || a.Store == q.Donor
	}
	return done
}

// askOthers returns the responses of the other nodes.
func (s *Store) askOthers(q inheritRequest) (all []inheritResponse) {
	// A copy must not end later than its source, or a ban would grow with each node that inherits it.
	began := time.Now()
	for _, r := range s.topics.CallAll(s.ctx, inheritTopic, wire.Marshal(&q)) {
		var a inheritResponse
		if r.Err == nil && wire.Unmarshal(r.Body, &a) == nil && a.Store != s.id {
			for i := range a.Bans {
				a.Bans[i] = a.Bans[i].after(time.Since(began))
			}
			all = append(all, a)
		}
	}
	return all
}

func (s *Store) serveInherit(_ context.Context, q inheritRequest) (inheritResponse, error) {
	a := inheritResponse{Store: s.id}
	switch q.Donor {
	case 0:
		a.Count = len(s.inheritable(q))
	case s.id:
		a.Bans = s.inheritable(q)
	}
	return a, nil
}

// inheritable returns the longest shared bans of a scope that fit into a response.
func (s *Store) inheritable(q inheritRequest) (all []sharedBan) {
	room := maxInheritedBytes
	for _, state := range s.List(q.Rule) {
		if *state.Scope != (Scope{Rule: q.Rule, Limit: q.Limit}) {
			continue
		}
		s.mu.Lock()
		b, isLocal := s.banOf(banKey{state.Scope, state.Key})
		s.mu.Unlock()
		if !isLocal && b.Left >= minShared && b.size() <= room {
			room -= b.size()
			all = append(all, b)
		}
	}
	return all
}
