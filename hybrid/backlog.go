package hybrid

// backlog keeps a flood of new keys from overrunning their owner. Only askWindow asks for new keys are on their way to
// an owner at once. The others wait at the asker, and leave as answers come. Asks for known keys pass them.
type backlog struct {
	sent       int // asks for new keys that the owner has not answered
	waiting    []*account
	answeredAt int64 // own clock
	readUpTo   int64 // own clock: when the newest packet was sent that the owner has answered
}

const (
	// askWindow asks fill about 20 packets, so a socket buffer of the default size holds those of several nodes.
	askWindow = 256
	// busyTimeouts is how many times AskTimeout a new key waits at most for an owner that is busy.
	busyTimeouts = 20
	// maxLateReports bounds the reports to one owner in a tick, of accounts that have no credit to renew.
	maxLateReports = 4096
)

// enter says whether an ask may go to the owner now. If not, the ask waits in the owner's backlog.
func (b *backlog) enter(a *account) bool {
	k := a.ask
	if k.backlog == b {
		return !k.queued
	}
	if k.leaveBacklog(); a.heard {
		return true
	}
	k.backlog, k.queued = b, b.sent >= askWindow || len(b.waiting) > 0
	if k.queued {
		b.waiting = append(b.waiting, a)
	} else {
		b.sent++
	}
	k.crowded = b.busy()
	return !k.queued
}

func (b *backlog) busy() bool { return b.sent >= askWindow/4 || len(b.waiting) > 0 }

// unread says that a busy owner still answers packets from before an ask. A repeat would only add to its work.
func (e *Engine) unread(a *account, now int64) bool {
	b := &a.owner.backlog
	return a.ask.tries > 0 && b.busy() && b.readUpTo <= a.asked && now < b.answeredAt+e.recallWait()
}

func (k *ask) leaveBacklog() {
	if k.backlog != nil && !k.queued {
		k.backlog.sent--
	}
	k.backlog, k.queued = nil, false
}

// nextBatch moves waiting asks to p.asking when half of the window is free, and says whether it moved any.
func (p *peer) nextBatch() (moved bool) {
	b := &p.backlog
	if b.sent > askWindow/2 {
		return false
	}
	for ; len(b.waiting) > 0 && b.sent < askWindow; b.waiting = b.waiting[1:] {
		if a := b.waiting[0]; a.ask != nil && a.ask.backlog == b && a.ask.queued {
			a.ask.queued, a.ask.tries, moved = false, 0, true
			p.asking = append(p.asking, a)
			b.sent++
		}
		b.waiting[0] = nil
	}
	return moved
}

// patient says that an ask for a new key waits beyond AskTimeout, because its owner works through a backlog.
// A fallback that lets in takes over as soon as the answers stop. The others wait until the owner counts as silent.
func (e *Engine) patient(a *account, now int64) bool {
	k, timeout := a.ask, int64(e.cfg.AskTimeout)
	if k.backlog == nil || !k.crowded && !k.backlog.busy() || now >= k.started+busyTimeouts*timeout {
		return false
	}
	k.crowded = true
	f := a.limit.spec.Fallback
	return f == FallbackWait || f == FallbackDeny || now < k.backlog.answeredAt+timeout
}
