package owner

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func pauseFor(d time.Duration) Request { return Request{Op: Pause, Args: PauseArgs{For: d}} }

// wantPause checks the end of the key's pause, and that its next token is due then. The fixture's steps take time.
func (l *fixture) wantPause(what string, o *Owner, want time.Duration) {
	l.Helper()
	take, _ := l.decide(o, Request{Tokens: 1})
	expect.InRange(l, what+": the wait", take.RetryAfter, want-2*time.Second, want)
	peek, _ := l.decide(o, Request{Op: Peek})
	expect.InRange(l, what+": the pause", As[PeekResult](peek.Result).PausedFor, want-2*time.Second, want)
}

func TestOnlyALongerPauseIsAnnounced(t *testing.T) {
	l := newFixture(t, tenASecond)
	o, announced := l.owner(), 0
	for i := range 1000 { // a second of them
		if reply, _ := l.decide(o, pauseFor(time.Minute/time.Duration(1+i%2))); reply.Result != nil {
			announced++
		}
	}
	expect.InRange(t, "notices, one for each tick", announced, 10, 11)
	l.wantPause("after the flood", o, time.Minute+100*ms)
	l.decide(o, pauseFor(bucket.Never))
	l.wantPause("the longest", o, MaxPause)
}

func TestMergeKeepsTheLongerPause(t *testing.T) {
	l := newFixture(t, tenASecond)
	want := func(what string, pause time.Duration, a, b *replica.Record) {
		t.Helper()
		l.wantPause(what, l.owner(a, b), pause)
		l.wantPause(what+", reversed", l.owner(b, a), pause)
	}
	for _, related := range []bool{true, false} {
		var start *replica.Record
		if related {
			start = l.after(nil, Request{Tokens: 1})
		}
		want("a later take", time.Minute, l.after(start, pauseFor(time.Minute)), l.after(start, Request{Tokens: 1}))
		want("a later, shorter pause", time.Minute,
			l.after(start, pauseFor(time.Minute)), l.after(start, pauseFor(30*time.Second)))
	}
	paused := l.after(nil, pauseFor(time.Minute))
	want("a reset that the newer record has missed", 0,
		l.after(paused, Request{Op: Reset}), l.after(paused, Request{Op: Charge, Tokens: 1}))
}

// The debt of a booking may be all that reaches to the end of a pause.
func TestReturningABookingKeepsThePause(t *testing.T) {
	l := newFixture(t, tenASecond)
	o := l.owner()
	booked, _ := l.decide(o, Request{Tokens: 600, Args: BookArgs{MaxWait: time.Hour}})
	undo := Request{Op: Unbook, Tokens: 600, Args: RefundArgs{TakenAt: l.now, ResetAfter: booked.ResetAfter}}
	l.decide(o, pauseFor(30*time.Second))
	reply, _ := l.decide(o, undo)
	expect.Equal(t, "the status of Unbook", reply.Status, OK)
	l.wantPause("afterwards", o, 30*time.Second)
}

func TestAPauseWaitsForGrants(t *testing.T) {
	l := newFixture(t, tenASecond)
	o := l.owner()
	l.decide(o, Request{Op: ApplyDelta, From: 2, Grant: GrantDelta{ID: 1, Want: 50}})
	reply, recalls := l.decide(o, pauseFor(time.Minute))
	expect.Equal(t, "status and recalls", []any{reply.Status, len(recalls)}, []any{Retry, 1})
	l.decide(o, Request{Op: ApplyDelta, From: 2, Grant: GrantDelta{ID: 1, Granted: 10, Used: 6, Returned: 4}})
	l.decide(o, pauseFor(time.Minute))
	l.wantPause("once the grant is back", o, time.Minute)
}
