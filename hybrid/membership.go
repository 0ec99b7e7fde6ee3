package hybrid

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/lease"
)

// membership runs package lease for the engine. It has its own lock and goroutine, so a lease is renewed on time
// while the engine is busy. The engine reads the published status, see Engine.follow.
type membership struct {
	status atomic.Pointer[lease.Status] // never nil; its Until is on the engine's clock
	lapses atomic.Uint64

	mu       sync.Mutex // may be taken under Engine.mu
	member   *lease.Member
	slept    int64 // how long the machine was suspended; a lease must count that time too
	lapsed   bool
	suspects []lease.Peer // to be probed when the lock is released
}

// newMember makes this node's part in the member table.
func (e *Engine) newMember(process uint64, now int64) {
	m := &e.membership
	m.mu.Lock()
	defer m.mu.Unlock()
	m.member = lease.New(lease.Config{
		Self: lease.Peer{Name: e.cfg.Node, Process: process}, Started: e.wall(now), Tick: e.cfg.Tick,
		Expect: e.cfg.Expect,
		Send:   func(to string, msg []byte) { _ = e.cfg.Network.SendUrgent(to, msg) }, // lease repeats what is lost
		Probe:  func(p lease.Peer) { m.suspects = append(m.suspects, p) },
	}, now)
}

// withMember calls f with the member and its time, and publishes the status. Before SetView it does nothing.
func (e *Engine) withMember(f func(m *lease.Member, now int64)) {
	m := &e.membership
	m.mu.Lock()
	if m.member == nil || e.closed.Load() {
		m.mu.Unlock()
		return
	}
	now := e.now()
	f(m.member, now+m.slept)
	e.publishStatus(now)
	suspects := m.suspects
	m.suspects = nil
	m.mu.Unlock()
	for _, p := range suspects {
		e.spawn(func() {
			if e.cfg.Network.Dead(p.Name, p.Process) {
				e.withMember(func(m *lease.Member, now int64) { m.Died(now, p) })
			}
		})
	}
}

// publishStatus wakes the engine for all news but a renewed lease.
func (e *Engine) publishStatus(now int64) {
	m := &e.membership
	s, old := m.member.Status(), m.status.Load()
	s.Until -= m.slept
	if s.Table != nil && len(s.Table.Members) == 1 && e.listed(s.Table) {
		s.Until = int64(forever) // nobody can remove the only member
	}
	lapsed := now >= s.Until && (m.lapsed || old.Until > 0)
	if lapsed && !m.lapsed {
		m.lapses.Add(1)
	}
	news := s.Table != old.Table || s.Adopted != old.Adopted || s.Calm != old.Calm || s.Left != old.Left ||
		s.Coordinator != old.Coordinator || now >= old.Until && now < s.Until || !slices.Equal(s.Voters, old.Voters)
	if m.lapsed = lapsed; news || s.Until != old.Until {
		m.status.Store(new(s))
	}
	if news {
		e.wake()
	}
}

// ReceiveUrgent takes in what a member sent with Network.SendUrgent. It never waits for the engine's lock.
func (e *Engine) ReceiveUrgent(from string, msg []byte) {
	e.withMember(func(m *lease.Member, now int64) { m.Receive(now, from, msg) })
}

// tickLease renews the lease, and returns when it wants to be called again.
// slept is how long the machine was suspended since the last call.
func (e *Engine) tickLease(slept time.Duration) (next time.Duration) {
	next = e.cfg.Tick
	e.withMember(func(m *lease.Member, now int64) {
		e.membership.slept += int64(slept)
		m.Tick(now + int64(slept))
		next = m.Beat()
	})
	return next
}

func (e *Engine) leaseLoop() {
	boot := newBootClock()
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		select {
		case <-e.done:
			return
		case <-t.C:
			t.Reset(e.tickLease(boot.suspended()))
		}
	}
}
