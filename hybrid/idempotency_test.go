package hybrid

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/evict"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// beginAttempt begins an attempt of a call that takes or reserves 3 tokens of the user's key, and 1 of another key.
func (u user) beginAttempt(op owner.Op, other string) *All {
	defer u.settle()
	takes := []Take{u.wants(3), u.on(other).wants(1)}
	call := NewIdempotency("", "call", "id", takes)
	takes[0].Idempotency, takes[1].Idempotency = call, call
	x := u.e.newAll(op, takes)
	for _, p := range x.order {
		if op == owner.Reserve {
			p.Args = owner.ReserveArgs{ID: 1, TTL: time.Hour}
		}
	}
	x.begin()
	return x
}

func (u user) finishAttempt(x *All, ok bool) {
	u.w.t.Helper()
	d := x.Finish(u.ctx())
	u.check(d.OK == ok && d.Err == nil, "got %+v, want OK = %v", d, ok)
}

// withEmptyKey plays a story for a take-all and a reservation. The key "k" has 10 tokens, and the key empty has none.
func withEmptyKey(t *testing.T, story func(t *testing.T, op owner.Op, home, a, b user, empty string)) {
	for name, op := range map[string]owner.Op{"take-all": owner.Take, "reserve": owner.Reserve} {
		t.Run(name, func(t *testing.T) {
			home, a, b := threeUsers(t, inMode(yearly("fixed_window", 10), Strict, FallbackShare))
			empty := home.neighbours(1)[0]
			empty.passes(10)
			a.w.sleep(2 * tick)
			story(t, op, home, a, b, empty.key)
		})
	}
}

func TestADeniedAttemptLeavesTheTokensOfOneThatPassed(t *testing.T) {
	withEmptyKey(t, func(_ *testing.T, op owner.Op, home, a, b user, empty string) {
		a.forwardDelay = 40 * ms
		first := a.beginAttempt(op, empty)
		a.w.sleep(10 * ms)
		var refund request // Limiter.Refund would wait for the slow node
		refund.init(home.l, empty, owner.Refund, 2)
		refund.decideHere(home.e.Now())
		b.finishAttempt(b.beginAttempt(op, empty), true)
		a.finishAttempt(first, false)
		home.has(7)

		a.finishAttempt(a.beginAttempt(op, empty), true)
		home.has(7)
		home.on(empty).has(1)
	})
}

// The backup has the record of the take, and must not keep it when the owner's has expired.
func TestTheRetryOfADenialCountsAtTheNextOwner(t *testing.T) {
	withEmptyKey(t, func(t *testing.T, op owner.Op, home, a, b user, empty string) {
		a.forwardDelay = 40 * ms
		first := a.beginAttempt(op, empty)
		a.w.sleep(20 * ms)
		a.w.holdRecords()
		other := []Take{b.wants(1)} // its replication is in flight, so that of the undo has to wait
		other[0].Idempotency = NewIdempotency("", "call", "other", other)
		b.e.BeginAll(b.ctx(), other)
		b.settle()
		a.w.poll(sec, "the rollback", func() bool { return a.w.peek(a.key).Remaining == 9 })
		home.e.owner.Store.Evict(home.e.Now(), home.e.Now(), evict.PerSearch, 1)
		a.w.restoreLinks()
		a.finishAttempt(first, false)

		home.kill()
		a.w.sleep(3 * sec)
		a.on(empty).refund(1)
		a.finishAttempt(a.beginAttempt(op, empty), true)
		expect.Equal(t, "counted tokens", a.w.counted(a.key), 3+1)
	})
}
