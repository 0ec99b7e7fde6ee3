package hybrid

import (
	"slices"
	"sync"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
)

// In mode Split, a reset and the removal of a limit reach only the nodes that run. Another node may return with its
// share in a state file. So each node keeps these changes as deletions, and sends them to each new member.

// shareResets has the messages with deletions that are still to be sent.
type shareResets struct {
	mu      sync.Mutex
	members []replica.Member
	due     []resetTransfer
}

// resetTransfer is the deletions that a member has not got yet.
type resetTransfer struct {
	to        replica.Member
	partition int // the first one
	notBefore int64
}

// setTable plans a transfer to each member that is new to this node.
func (s *shareResets) setTable(c *replica.Change, members []replica.Member) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range members {
		known := c.Stayed && slices.Contains(s.members, m)
		if !known && m != c.Self {
			s.due = append(s.due, resetTransfer{to: m})
		}
	}
	s.members = members
}

func (s *shareResets) add(t resetTransfer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = append(s.due, t)
}

// take returns the transfers that may begin now, and the time of the next one or 0.
func (s *shareResets) take(now int64) (ready []resetTransfer, next int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var later []resetTransfer
	for _, t := range s.due {
		switch {
		case !slices.Contains(s.members, t.to): // the member has gone
		case now < t.notBefore:
			later = append(later, t)
			next = earliest(next, t.notBefore)
		default:
			ready = append(ready, t)
		}
	}
	s.due = later
	return ready, next
}

// noteShareReset remembers the reset of a key in mode Split.
func (e *Engine) noteShareReset(limit, key string, now int64) {
	_, partition := e.place(limit, key)
	p, _ := e.split.Store.Lock(partition, now)
	defer p.Unlock()
	e.split.Store.NoteDeletion(p, now, limit, key)
}

// sendShareResets sends the next message of each transfer. It returns when it wants to be called again, or 0.
func (e *Engine) sendShareResets(now int64) int64 {
	ready, next := e.resets.take(now)
	for _, t := range ready {
		msg, rest := e.split.Store.Deletions(now, t.partition)
		if msg == nil {
			continue
		}
		done := func(_ []byte, err error) {
			if err == nil {
				t.partition = rest
			} else {
				t.notBefore = e.Now() + int64(e.cfg.Tick)
			}
			e.resets.add(t)
			e.loops.wake()
		}
		if err := e.cfg.Network.Request(t.to.Name, msg, done); err != nil {
			done(nil, err)
		}
	}
	return next
}
