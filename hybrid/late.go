package hybrid

import (
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/model"
)

// correctLate handles an outcome that arrives after the request has ended. If the owner's count or its list of permits
// may now differ from what the caller was told, the owner gets a correction.
func (s *Forwarded) correctLate(reply *owner.Reply, now clock.Instant) {
	e, next := s.e, s.Body
	mayBeApplied := reply.Status == owner.OK || reply.Status == owner.Unknown
	resend := false
	switch s.routing().late {
	case isRefunded:
		//jatah:mutant late-take-is-undone
		//jatah:mutant fallback-wait-refunds-no-late-take-of-fast-limit
		if reply.Status == owner.OK && !s.forfeitsLateTake() {
			s.undoLateTake(reply, now)
		}
	case isHeldOrReleased:
		// The owner may have got this request after newer ones, and so lists calls that have gone, or lacks others.
		//jatah:mutant late-request-leaves-no-place
		if s.WaitsForPermit() && !s.Def.Limiter.Waiters().Wake(s.Key) {
			Unqueue(s.Def.Limiter, s.Key)
		}
		if reply.Status == owner.OK && s.callerLeft() {
			next.Op = owner.Release
			e.undo(next, now)
		} else {
			next.Op, resend = owner.Hold, mayBeApplied
		}
	case isResentIfLost:
		resend = s.mayResend(reply.Status)
	case isResentUnlessRejected:
		resend = mayBeApplied || reply.Status == owner.Retry
	case isResent:
		resend = true
	}
	if resend {
		e.deferRequest(next, now)
	}
}

// forfeitsLateTake reports whether the tokens of a take stay charged, although the owner has allowed it in vain.
//
// Such a take is normally refunded, so that a slow node does not use up a key's tokens. The exception is a take that
// has timed out under fallback wait, which promises no extra token. The network that has delayed the answer may delay
// the refund too, until the token has refilled and another caller has spent it. The refund would then admit one more
// take, whereas an unrefunded token of 5/min only delays a caller by 12 s.
//
// Under a slow quota, even that take is refunded, because five lost tokens of 5/h lock a user out for 12 minutes. One
// slow rate among several is enough: under 5/min and 20/day, the lost tokens would use up the day.
func (s *Forwarded) forfeitsLateTake() bool {
	isSlow := s.Def.Meter.Retention() > bucket.SlowRefill
	timedOutUnderWait := s.Def.Spec.Fallback == model.FallbackWait && s.fwd.Expired()
	//jatah:mutant fallback-wait-refunds-late-take-of-slow-quota
	return timedOutUnderWait && !isSlow
}

// undoLateTake handles a take that the owner has allowed after it had ended without the owner. If the fallback has
// allowed it too, the owner's count is right, and the take only leaves the backlog. Otherwise its tokens go back.
func (s *Forwarded) undoLateTake(reply *owner.Reply, now clock.Instant) {
	//jatah:mutant-names late-answer-cancels-no-backlog-of-next-window
	e, refund := s.e, s.Body
	// The answer may have been delayed past the end of its window, while the fallback has allowed more takes in the next
	// one. Those must stay in the backlog, so the refund names the time of the take.
	refund.Op, refund.Args = owner.Refund, owner.RefundArgs{TakenAt: s.fwd.Decided, ResetAfter: reply.ResetAfter}
	if mayBeInBacklog := !s.reached(denied) && spec.HasShares(s.Def.Spec.Fallback); mayBeInBacklog {
		//jatah:mutant late-answer-cancels-no-backlog-of-next-window
		if canceled := e.failover.Cancel(&refund, false, now); canceled {
			return
		}
	}
	if refilled := now.Sub(s.fwd.Decided) >= reply.ResetAfter; refilled { // a refund would return later usage
		return
	}
	switch {
	case UndoOf(&s.Body, reply.Delay) == owner.Unbook:
		back := Request{Body: owner.Request{Args: refund.Args}}
		if back.Init(s.Def.Limiter, s.Key, owner.Unbook, s.Tokens) {
			back.Start(now, func(*Request) {})
		}
	case s.callerLeft():
		e.undo(refund, now)
	default:
		e.deferRequest(refund, now)
	}
}
