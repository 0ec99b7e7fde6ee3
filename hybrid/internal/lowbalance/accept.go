package lowbalance

import "slices"

// maxSlottedLimits bounds Set.slots, because callers can send any number of inline limits. The takes of further limits
// are forwarded.
const maxSlottedLimits = 1024

// maxReserves bounds Set.reserves likewise. With more sizes, every join is assumed to shrink an allowance.
const maxReserves = 1024

// Reserve describes how far the reserve of a policy goes.
type Reserve struct {
	Limit   string
	Tokens  int64
	Holders int // members that may have an allowance at once
}

// Accept reports whether a process whose session has just been renewed may have an allowance from a reserve.
func (s *Set) Accept(now int64, process uint64, r Reserve) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.reserves) < maxReserves {
		s.reserves[r.Tokens] = true
	}
	h := s.byProcess[process]
	switch {
	case h == nil || r.Holders == 0:
		return false
	case s.Nodes()-1 <= r.Holders: // there is enough for all, so nobody needs a slot
		s.acceptedUpTo = min(s.acceptedUpTo, r.Holders+1)
		return true
	}
	return s.claimSlot(now, h, r)
}

// claimSlot reports whether a holder has one of the slots of a reserve that is too small for all members, or can get
// one now. A slot stands for one token of each key.
//
// Slots go to those that ask first, so a server without traffic takes none. A holder keeps its slot until its session
// has expired, which means that it is idle, cut off or gone. The plans of a limit share one list, of which each uses as
// many slots as its reserve has tokens.
func (s *Set) claimSlot(now int64, h *holder, r Reserve) bool {
	slots, known := s.slots[r.Limit]
	slots = slots[:min(len(slots), r.Holders)]
	switch {
	case slices.Contains(slots, h):
		return true
	case !known && len(s.slots) >= maxSlottedLimits:
		return false
	case len(slots) < r.Holders:
		s.slots[r.Limit] = append(slots, h)
		return true
	}
	for i, former := range slots {
		if now >= former.until {
			former.revoked = s.advance()
			slots[i] = h
			return true
		}
	}
	return false
}
