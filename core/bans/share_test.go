package bans

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

var forAnHour = NewPolicy(1, time.Hour, time.Hour, time.Hour)

// onlyMember returns a Store that is its own distributor.
func onlyMember() (*Store, *Scope) {
	now := func() clock.Instant { return clock.At(time.Now()) }
	s := New(fanout.New("n1", func() bool { return false }), false, now, func(string) bool { return false })
	scope := &Scope{Rule: "login", Limit: "api"}
	s.scopes[*scope] = scope // Register would look for a node to inherit from
	return s, scope
}

// A bubble fails if a goroutine is left at its end.
func TestNoGoroutineIsLeftWhenIdleOrClosed(t *testing.T) {
	synctest.Test(t, func(*testing.T) {
		s, scope := onlyMember()
		s.Deny(scope, "eve", Denial{}, forAnHour)
		time.Sleep(2 * sendInterval)
	})
	synctest.Test(t, func(*testing.T) {
		s, _ := onlyMember()
		s.Register(Scope{Rule: "new", Limit: "api"})
		time.Sleep((inheritAttempts + 1) * sendInterval)
	})
	synctest.Test(t, func(t *testing.T) {
		s, scope := onlyMember()
		began := time.Now()
		s.Register(Scope{Rule: "new", Limit: "api"})
		s.Deny(scope, "eve", Denial{}, forAnHour)
		synctest.Wait()
		s.Close()
		s.Deny(scope, "bob", Denial{}, forAnHour)
		expect.Equal(t, "time to close", time.Since(began), 0)
	})
}

func TestAQueueIsBoundedAndSendsTheLongestFirst(t *testing.T) {
	const n = 5000
	q := queue{repeats: true}
	for i := range n {
		q.add(0, &sharedBan{ID: banID{Key: fmt.Sprintf("%0100d", i)}, Left: time.Hour + time.Duration(i*7%n)})
	}
	expect.InRange(t, "bans in the queue", len(q.byID), 1, maxQueueBytes/100)
	next := q.next(0)
	expect.InRange(t, "bytes of a batch", len(wire.Marshal(batch{next})), maxBatchBytes/2, maxBatchBytes)
	for i, b := range next {
		expect.Equal(t, "length", b.Left, time.Hour+time.Duration(n-1-i))
	}
	expect.Equal(t, "a batch after the queue has given up", q.next(clock.Instant(maxQueued)), nil)
	expect.Equal(t, "bytes at the end", q.bytes, 0)
}

func TestLiftsAreBoundedAndExpire(t *testing.T) {
	s, _ := onlyMember()
	var b sharedBan
	for i := range 2 * maxLifts {
		b.ID.Key = fmt.Sprint(i)
		s.lifts.add(0, b.ID, 1)
	}
	expect.Equal(t, "lifts", len(s.lifts.byHash), maxLifts)
	expect.Equal(t, "a recent lift cancels", s.lifts.cancels(0, &b), true)
	expect.Equal(t, "an old lift cancels", s.lifts.cancels(clock.Instant(liftMemory), &b), false)
}

func TestOneLocalDenialKeepsABanLocal(t *testing.T) {
	var entry banEntry
	p := NewPolicy(2, time.Minute, time.Minute, time.Hour)
	for _, local := range []bool{true, false} {
		entry.deny(entry.until, Denial{Local: local}, p)
		_, share := entry.deny(entry.until, Denial{}, p)
		expect.Equal(t, "shared", share, !local)
	}
}

func TestManyLiftsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, scope := onlyMember()
		s.NormalizeWith(func(key string) string { // makes the handlers overlap
			time.Sleep(time.Millisecond)
			return key
		})
		var wg sync.WaitGroup
		for i := range 100 {
			s.Deny(scope, fmt.Sprint(i), Denial{}, forAnHour)
			wg.Go(func() { s.Lift(t.Context(), Query{Rule: "login", Key: fmt.Append(nil, i)}) })
		}
		wg.Wait()
		time.Sleep(repeatAfter)
		expect.Equal(t, "bans", s.List(""), nil)
	})
}

func TestAQueueKeepsTheLongerBanOfAKey(t *testing.T) {
	var q queue
	q.add(0, &sharedBan{ID: banID{Key: "eve"}, Left: time.Hour})
	q.add(0, &sharedBan{ID: banID{Key: "eve"}, Left: time.Minute})
	expect.Equal(t, "bans", q.next(0), []sharedBan{{ID: banID{Key: "eve"}, Left: time.Hour}})
}
