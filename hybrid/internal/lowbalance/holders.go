package lowbalance

import (
	"slices"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
)

// holder is a member that may have standing credit.
type holder struct {
	replica.Member
	until  int64    // by then its lease is over, and its last uses have arrived
	cursor Position // it has heard of this position

	// The owner has counted all uses that the member made before it heard of the position settled.
	// The partitions in behind are an exception: the owner could not decide for them at that time.
	settled Position
	behind  []int

	recalledAt int64 // 0: the member owes no answer
	due        bool  // a recall has to be sent
	inFlight   bool  // a recall is on its way
}

// leaseEnd is when a lease that begins now has ended for the owner. The last uses need a tick or two to arrive.
// From a far member, a lost packet takes longer than that.
func (l *Set) leaseEnd(now int64) int64 {
	return now + l.cfg.Lease + l.cfg.Farthest.Wait(2*l.cfg.Tick)
}

// SetView restarts the list for a new member table.
// Each member may have spent standing credit from a former owner. That holds for this node too.
func (l *Set) SetView(now int64, view replica.ViewID, members []replica.Member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.view = view
	l.holders = nil
	for _, m := range members {
		l.holders = append(l.holders, &holder{Member: m, until: l.leaseEnd(now)})
	}
	l.nodes.Store(int32(len(members)))
	l.restart()
}

// holder returns the member with a process, or nil if there is none under that table.
func (l *Set) holder(view replica.ViewID, process uint64) *holder {
	i := slices.IndexFunc(l.holders, func(h *holder) bool { return h.Process == process })
	if i < 0 || view != l.view {
		return nil
	}
	return l.holders[i]
}

// Renew gives a process a lease, which the process must not use before it has applied the news.
// cursor is the position that the process has heard of. complete is Set.Complete at the time of the news.
// ok is false, and there is no lease, if the process is no member or has another table.
func (l *Set) Renew(now int64, view replica.ViewID, process uint64, cursor Position) (
	update Update, complete, ok bool,
) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.holder(view, process)
	if h == nil {
		return update, false, false
	}
	if now >= h.until { // it holds nothing, and gets the list together with the lease
		h.settled = l.end
		h.behind = nil
		h.recalledAt = 0
	}
	recalling := h.inFlight || h.due
	if !recalling { // its last recall may have failed, but it answers again
		h.recalledAt = 0
	}
	h.until = l.leaseEnd(now)
	h.cursor = max(h.cursor, cursor)
	return l.update(cursor), l.Complete(), true
}

// Await says whether a request for a key of the partition has to wait until holders have heard of a position.
// It makes their recalls due. A holder that has not answered in time is not waited for.
func (l *Set) Await(now int64, position Position, partition int) (wait bool) {
	patience := l.cfg.RecallWait(now)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.holders {
		settled := h.settled >= position && !slices.Contains(h.behind, partition)
		if settled || now >= h.until {
			continue
		}
		if h.recalledAt == 0 {
			h.recalledAt = now
		}
		if !h.inFlight {
			h.due = true
			l.recallDue.Store(true)
		}
		wait = wait || now < h.recalledAt+patience
	}
	return wait
}

// RecallAll makes a recall due for each holder that has not heard of the whole list.
func (l *Set) RecallAll(now int64) {
	const noPartition = -1
	l.mu.Lock()
	end := l.end
	l.mu.Unlock()
	l.Await(now, end, noPartition)
}

// Recall is a message that makes a holder stop spending the keys of the list. The answer has its uses of those keys.
type Recall struct {
	To     replica.Member
	View   replica.ViewID
	Update Update
}

// Recalls returns the recalls that are due. Send each, and then call Answered or Failed once for it.
func (l *Set) Recalls() (recalls []Recall) {
	if !l.recallDue.Load() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recallDue.Store(false)
	for _, h := range l.holders {
		if h.due {
			h.due = false
			h.inFlight = true
			recalls = append(recalls, Recall{To: h.Member, View: l.view, Update: l.update(h.cursor)})
		}
	}
	return recalls
}

// Answered says that the uses in the answer to a recall are counted, except for those of the partitions in behind.
// cursor is the position that the holder has heard of.
func (l *Set) Answered(r *Recall, cursor Position, behind []int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h := l.holder(r.View, r.To.Process); h != nil {
		h.cursor = max(h.cursor, cursor)
		h.settled = max(h.settled, r.Update.End)
		h.behind = behind
		h.inFlight = false
		h.recalledAt = 0
	}
}

// Failed says that a recall will get no answer.
func (l *Set) Failed(r *Recall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h := l.holder(r.View, r.To.Process); h != nil {
		h.inFlight = false
	}
}
