package bans

import (
	"context"
	"strings"
	"time"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

const (
	offerTopic = "jatah.bans.offer"
	batchTopic = "jatah.bans.batch"

	// minShared is the shortest ban that is shared. A shorter one would be largely over when it arrives.
	minShared = 10 * time.Second
	// sendInterval is the pause after each offer and each batch.
	sendInterval = time.Second
	// callTimeout bounds the wait for the response to an offer, a list or a lift.
	callTimeout = time.Second
	// tolerance is by how much two copies of a ban may differ. A copy ends later by the time that it was in transit.
	tolerance = 2 * time.Second
)

// batch is the request of both topics.
type batch struct{ Bans []sharedBan }

type banID struct{ Rule, Limit, Key string }

// sharedBan is a ban on its way to other nodes.
type sharedBan struct {
	ID     banID
	Left   time.Duration // of the ban
	Wait   time.Duration // until the limit admits the key
	Decay  time.Duration
	Level  int32
	LiftID uint64 // of the key's last lift before the ban, or 0: see recentLifts
}

// share queues a ban that this node has just made.
func (s *Store) share(k banKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b, _ := s.banOf(k); b.Left > 0 { // otherwise it was lifted meanwhile
		s.enqueue(&s.offers, &b)
	}
}

// banOf returns the ban of a key, and whether it must stay at this node. The caller holds s.mu.
func (s *Store) banOf(k banKey) (b sharedBan, isLocal bool) {
	now, entry := s.now(), s.table.get(k)
	id := banID{k.scope.Rule, k.scope.Limit, strings.Clone(k.key)}
	return sharedBan{
		ID: id, Left: entry.until.Sub(now), Wait: entry.admitsAt.Sub(now),
		Decay: entry.decay, Level: entry.level, LiftID: s.lifts.last(now, id),
	}, entry.local && !entry.received
}

// enqueue adds a ban to q, and makes sure that a goroutine sends it. The caller holds s.mu.
func (s *Store) enqueue(q *queue, b *sharedBan) {
	if s.ctx.Err() != nil {
		return
	}
	q.add(s.now(), b)
	if !q.sending {
		q.sending = true
		s.senders.Go(func() { s.drain(q) })
	}
}

// drain sends a batch at once, and then one after each sendInterval until q is empty.
func (s *Store) drain(q *queue) {
	for {
		s.mu.Lock()
		next := q.next(s.now())
		done := len(next) == 0 && len(q.sorted) == 0
		q.sending = !done
		s.mu.Unlock()
		if done {
			return
		}
		if len(next) > 0 {
			q.send(batch{next})
		}
		if !chans.Sleep(s.ctx.Done(), sendInterval) {
			return
		}
	}
}

// offer sends bans to the distributor. All nodes try the same order, so they agree on it without an election.
func (s *Store) offer(b batch) {
	for _, member := range s.topics.Stateful() {
		if member.IsInstance || member.Err != nil {
			continue
		}
		began := time.Now()
		ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
		_, err := s.topics.Call(ctx, member.Node, offerTopic, wire.Marshal(&b))
		cancel()
		if err == nil || s.ctx.Err() != nil {
			return
		}
		for i := range b.Bans {
			b.Bans[i] = b.Bans[i].after(time.Since(began))
		}
	}
}

// broadcast sends bans to all nodes. It does not wait, or one silent node would delay the next batch for all.
func (s *Store) broadcast(b batch) {
	s.senders.Go(func() { s.topics.CallAll(s.ctx, batchTopic, wire.Marshal(&b)) })
}

// serveEach returns a handler that passes a batch to applyEach.
func (s *Store) serveEach(f func(*sharedBan)) fanout.Handler {
	return func(_ context.Context, _ string, request []byte) ([]byte, error) {
		var all batch
		if err := wire.Unmarshal(request, &all); err != nil {
			return nil, err
		}
		s.applyEach(all.Bans, f)
		return nil, s.ctx.Err() // so that an offer to a closing node goes to the next one
	}
}

// applyEach calls f, under s.mu, for each ban that has neither ended nor been lifted.
func (s *Store) applyEach(all []sharedBan, f func(*sharedBan)) {
	for i := range all {
		s.mu.Lock()
		if b := &all[i]; b.Left > 0 && !s.lifts.cancels(s.now(), b) {
			f(b)
		}
		s.mu.Unlock()
	}
}

func (s *Store) acceptOffer(b *sharedBan) { s.enqueue(&s.batches, b) }

// receive applies a ban of the distributor's batch, or an inherited one.
func (s *Store) receive(b *sharedBan) {
	now := s.now()
	if own := s.offers.byID[b.ID]; own != nil && own.until().Add(-tolerance) <= later(now, b.Left) {
		s.offers.remove(own)
	}
	if scope := s.scopes[Scope{Rule: b.ID.Rule, Limit: b.ID.Limit}]; scope != nil {
		s.table.adopt(now, banKey{scope, b.ID.Key}, b)
	}
}

// after returns the ban as it is when some time has passed.
func (b sharedBan) after(passed time.Duration) sharedBan {
	b.Left -= passed
	b.Wait = max(0, b.Wait-passed)
	return b
}

// size is an upper bound of the encoded ban, in bytes.
func (b sharedBan) size() int { return len(b.ID.Rule) + len(b.ID.Limit) + len(b.ID.Key) + 52 }
