package owner

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

const day = 24 * time.Hour

func thousandPer(algorithm string, period time.Duration) bucket.Spec {
	return bucket.Spec{Algorithm: algorithm, Rates: []bucket.Rate{bucket.Per(1000, period)}}
}

// budgets are rules of 1000 tokens, of which none comes back within some hours.
var budgets = []bucket.Spec{
	thousandPer("token_bucket", 365*day),
	thousandPer("fixed_window", day),
	thousandPer("anchored_window", day),
	thousandPer("sliding_window", day),
	thousandPer("sliding_log", day),
}

// testOwner is one owner of a key. Its clock moves only when the test advances it.
type testOwner struct {
	*fixture
	o *Owner
}

type reservationID struct{ id, signature uint64 }

func newTestOwner(t testing.TB, s bucket.Spec) *testOwner {
	l := newFixture(t, s)
	return &testOwner{fixture: l, o: l.owner()}
}

func forEachBudget(t *testing.T, test func(*testOwner)) {
	for _, spec := range budgets {
		t.Run(spec.Algorithm, func(t *testing.T) { test(newTestOwner(t, spec)) })
	}
}

func (k *testOwner) pass(d time.Duration) { k.now += int64(d) }

func (k *testOwner) do(r Request) (d Decision) {
	policy := k.policy
	r.Policy, r.Key = &policy, "k"
	k.o.Decide(k.now, &r, &d)
	return d
}

func (k *testOwner) used() int64 { return k.do(Request{Op: Peek}).Used }

func (k *testOwner) reserve(id uint64, n int64, ttl time.Duration) reservationID {
	k.Helper()
	d := k.do(Request{Op: Reserve, Tokens: n, Args: ReserveArgs{ID: id, TTL: ttl}})
	if d.Status != OK {
		k.Fatalf("reservation %d: %+v", id, d)
	}
	return reserved(id, d)
}

func reserved(id uint64, d Decision) reservationID {
	return reservationID{id, As[ReserveResult](d.Result).Signature}
}

func (k *testOwner) settle(x reservationID, cost int64) Decision {
	return k.do(Request{Op: Settle, Tokens: cost, Args: SettleArgs{ID: x.id, Signature: x.signature}})
}

// wantSettled settles a known reservation, and checks whether that counts as a duplicate.
func (k *testOwner) wantSettled(x reservationID, cost int64, duplicate bool) Decision {
	k.Helper()
	d := k.settle(x, cost)
	if d.Status != OK || d.Duplicate != duplicate {
		k.Errorf("settle(%d, %d) = %+v, want OK with Duplicate = %v", x.id, cost, d, duplicate)
	}
	return d
}

func (k *testOwner) want(when string, used, reserved int64) {
	k.Helper()
	d := k.do(Request{Op: Peek})
	if held := As[PeekResult](d.Result).Held; d.Used != used || held != reserved {
		k.Errorf("%s: %d are used and %d reserved, want %d and %d", when, d.Used, held, used, reserved)
	}
}

func (k *testOwner) record() *replica.Record {
	p, _ := k.o.Store.Lock(0, k.now)
	defer p.Unlock()
	var r replica.Record
	if !p.Get("api", "k", &r) {
		return nil
	}
	r.Data = bytes.Clone(r.Data)
	return &r
}

// next returns a later owner that has merged these records.
func (k *testOwner) next(records ...*replica.Record) *testOwner {
	k.pass(time.Second)
	return &testOwner{fixture: k.fixture, o: k.owner(records...)}
}

func TestACommitCountsItsCostOnce(t *testing.T) {
	for _, cost := range []int64{0, 150, 400, 1200} {
		for _, pause := range []time.Duration{0, time.Second, time.Minute + LateCommit} {
			forEachBudget(t, func(k *testOwner) {
				x := k.reserve(1, 400, time.Minute)
				if again := k.reserve(1, 400, time.Minute); again != x {
					k.Errorf("a retried Reserve has the signature %x, want %x", again.signature, x.signature)
				}
				k.want("reserved", 400, 400)
				k.pass(pause)
				if pause > time.Minute {
					k.want("expired", 0, 0)
				}
				cancelsExpired := cost == 0 && pause > time.Minute
				for attempt := range 3 {
					k.wantSettled(x, cost, attempt > 0 || cancelsExpired)
					k.want("committed", cost, 0)
					k = k.next(k.record())
				}
			})
		}
	}
}

func TestACommitAfterACancelCountsOnce(t *testing.T) {
	forEachBudget(t, func(k *testOwner) {
		x := k.reserve(1, 400, time.Minute)
		for i, step := range []struct {
			cost, used int64
			duplicate  bool
		}{{0, 0, false}, {0, 0, true}, {150, 150, false}, {150, 150, true}, {0, 150, true}} {
			expect.Equal(k, fmt.Sprint("used after step ", i), k.wantSettled(x, step.cost, step.duplicate).Used, step.used)
			k = k.next(k.record())
		}
	})
}

func TestARetriedReserveAfterItsEndHoldsAnew(t *testing.T) {
	forEachBudget(t, func(k *testOwner) {
		first := k.reserve(1, 400, time.Minute)
		k.pass(time.Minute)
		if second := k.reserve(1, 400, time.Minute); second == first {
			k.Error("the retry has the signature of the expired reservation")
		}
		k.want("retried", 400, 400)
	})
}

// An isolated owner has the key's first reservation, and could not answer it. The next owner has given the tokens away.
func TestARetriedReserveIsDeniedIfAMergeHasOverdrawnTheKey(t *testing.T) {
	forEachBudget(t, func(k *testOwner) {
		k.reserve(1, 400, time.Minute)
		next := k.next()
		next.reserve(2, 800, time.Minute)
		k.mergeBothWays(k.record(), next.record(), func(k *testOwner) {
			if d := k.do(Request{Op: Reserve, Tokens: 400, Args: ReserveArgs{ID: 1, TTL: time.Minute}}); d.Status != Denied {
				k.Errorf("callers have reserved 1200 of 1000 tokens: %+v", d)
			}
		})
	})
}

func TestADenialWaitsForTheNextExpiries(t *testing.T) {
	forEachBudget(t, func(k *testOwner) {
		k.reserve(1, 300, 3*time.Minute)
		k.reserve(2, 300, time.Minute)
		k.reserve(3, 300, 2*time.Minute)
		for n, wait := range map[int64]time.Duration{300: time.Minute, 600: 2 * time.Minute, 1001: bucket.Never} {
			for _, op := range []Op{Take, Check, Reserve} {
				if d := k.do(Request{Op: op, Tokens: n, Args: ReserveArgs{ID: 4}}); d.Status != Denied || d.RetryAfter != wait {
					k.Errorf("operation %d for %d tokens: %+v, want a wait of %v", op, n, d, wait)
				}
			}
		}
		k.pass(time.Minute - 1)
		k.want("just before the end", 900, 900)
		k.pass(1)
		k.reserve(4, 300, time.Minute)
	})
}

func TestAnUnknownSignatureIsDenied(t *testing.T) {
	k := newTestOwner(t, budgets[0])
	if d := k.settle(reservationID{1, 1}, 5); d.Status != Denied || k.record() != nil {
		t.Errorf("without a record: %+v", d)
	}
	x := k.reserve(1, 400, time.Minute)
	ofOtherRecord := k.next().reserve(1, 400, time.Minute)
	for _, forged := range []reservationID{{1, 0}, {1, x.signature + 2}, ofOtherRecord} {
		expect.Equal(t, fmt.Sprintf("status for %x", forged), k.settle(forged, 5).Status, Denied)
	}
	k.want("after the forgeries", 400, 400)
}

func TestAStateFileDoesNotKnowLaterReservations(t *testing.T) {
	k := newTestOwner(t, budgets[1])
	open := k.reserve(1, 100, time.Hour)
	for range 2 * maxSecrets {
		settled := k.reserve(2, 1, time.Hour)
		k.settle(settled, 1)
		var lost []reservationID
		for id := range uint64(2) { // the second file has a secret that has issued no signature
			file := k.record()
			lost = append(lost, k.reserve(3+id, 1, time.Hour))
			k.o.FromFile(file)
			k = k.next(file)
		}
		k.settle(k.reserve(5, 1, time.Hour), 0)
		for _, x := range lost {
			expect.Equal(t, "status for a lost reservation", k.settle(x, 1).Status, Denied)
		}
		k.wantSettled(settled, 1, true)
	}
	k.settle(open, 30)
	k.want("after a commit that has outlived its secret", 30+2*maxSecrets, 0)
}

func TestAReservationStaysInItsWindow(t *testing.T) {
	k := newTestOwner(t, thousandPer("fixed_window", time.Hour))
	k.pass(59 * time.Minute)
	cancelled := k.reserve(1, 500, 5*time.Minute)
	k.reserve(2, 500, 5*time.Minute)
	k.pass(2 * time.Minute)
	k.want("in the next window", 0, 0)
	k.do(Request{Op: Take, Tokens: 1000})
	k.settle(cancelled, 0)
	k.pass(10 * time.Minute)
	k.want("after a cancel and an expiry", 1000, 0)
}

// mergeBothWays runs a check on owners that have got two records in each order, and again.
func (k *testOwner) mergeBothWays(a, b *replica.Record, check func(*testOwner)) {
	for _, records := range [][]*replica.Record{{a, b}, {b, a}, {a, b, a, b}, {b, a, b, a}} {
		check(k.next(records...))
	}
}

func TestAMergeRepeatsNoOperationOnReservations(t *testing.T) {
	for name, c := range map[string]struct {
		atOld, atNew   int64 // the cost; -1: no commit
		ttl            time.Duration
		used, reserved int64 // without the other takes
	}{
		"a commit at both":            {150, 150, time.Hour, 150, 0},
		"an excess at both":           {600, 600, time.Hour, 600, 0},
		"a cancel at both":            {0, 0, time.Hour, 0, 0},
		"an expiry at both":           {-1, -1, time.Millisecond, 0, 0},
		"a late commit at both":       {150, 150, time.Millisecond, 150, 0},
		"a commit at the new one":     {-1, 150, time.Hour, 150, 0},
		"an unanswered commit so far": {600, -1, time.Hour, 400, 400},
	} {
		forEachBudget(t, func(old *testOwner) {
			old.do(Request{Op: Take, Tokens: 200})
			x := old.reserve(1, 400, c.ttl)
			successor := old.next(old.record())
			diverge := func(k *testOwner, cost int64) {
				k.pass(time.Second)
				k.do(Request{Op: Take, Tokens: 10})
				if cost >= 0 {
					k.settle(x, cost)
				}
			}
			old.reserve(2, 30, time.Hour) // never answered
			diverge(old, c.atOld)
			diverge(successor, c.atNew)
			old.mergeBothWays(old.record(), successor.record(), func(k *testOwner) {
				k.want(name, 220+c.used, c.reserved)
				if d := k.settle(x, 150); d.Duplicate != (c.atNew > 0) {
					k.Errorf("%s, one more commit: %+v", name, d)
				}
			})
		})
	}
}

func TestAMergeOfUnrelatedRecordsKeepsAllReservations(t *testing.T) {
	forEachBudget(t, func(old *testOwner) {
		settled := old.reserve(1, 100, time.Hour)
		old.settle(settled, 50)
		expired := old.reserve(2, 100, time.Millisecond)
		open := old.reserve(3, 200, time.Hour)
		old.reserve(4, 300, time.Hour) // never answered
		successor := old.next()
		duplicate := successor.reserve(4, 300, time.Hour)
		old.mergeBothWays(old.record(), successor.record(), func(k *testOwner) {
			k.want("merged", 550, 500)
			for _, x := range []reservationID{settled, expired, open, duplicate} {
				k.wantSettled(x, 10, x == settled)
			}
			k.want("settled", 80, 0)
		})
	})
}

// For 100 s, both an isolated owner and its successor have usage that refills, but the key has only one rate.
func TestAMergeOfReservationsRefillsOnce(t *testing.T) {
	old := newTestOwner(t, thousandPer("token_bucket", 1000*time.Second))
	began := old.now
	old.reserve(1, 300, time.Hour)
	old.pass(50 * time.Second)
	successor := old.next()
	successor.reserve(2, 300, time.Hour)
	old.pass(100 * time.Second)
	old.mergeBothWays(old.record(), successor.record(), func(k *testOwner) {
		expect.Equal(t, "used tokens", k.used(), 600-(k.now-began)/int64(time.Second))
	})
}

func TestReservationsOfAKeyAreBounded(t *testing.T) {
	k := newTestOwner(t, budgets[1])
	oldest := k.reserve(1, 1, time.Minute)
	k.edit(func(x *key) {
		for range MaxOpen - 2 {
			x.insert(reservation{at: k.now, until: k.now, end: k.now + int64(time.Minute)})
		}
	})
	last := k.reserve(2, 1, time.Minute)
	expect.Equal(t, "status for one more", k.do(Request{Op: Reserve, Tokens: 1, Args: ReserveArgs{ID: 9}}).Status, Full)
	expect.Equal(t, "used tokens", k.used(), 2)

	// All expire. The list of ended reservations is full then, and drops its oldest entry for one more.
	k.pass(time.Minute)
	newest := k.reserve(3, 1, time.Minute)
	k.settle(newest, 0)
	k.wantSettled(oldest, 5, true)
	k.settle(last, 20)
	k.settle(newest, 300)
	k.want("after the late commits", 320, 0)
}

func TestReservationsCountAgainstTheMemory(t *testing.T) {
	k := newTestOwner(t, thousandPer("fixed_window", time.Minute))
	const most = 16 << 10
	b := budget.New(0, most)
	k.o = New(k.o.cfg, replica.Config{Partitions: 1, Budget: b})
	first := k.reserve(0, 0, time.Hour)
	n := uint64(1)
	for k.do(Request{Op: Reserve, Args: ReserveArgs{ID: n, TTL: time.Hour}}).Status == OK {
		n++
	}
	expect.InRange(t, "reservations that fit", n, 50, most/16)
	k.pass(time.Hour + LateCommit)
	k.o.Store.Evict(k.now, k.now, 100, 1)
	k.wantSettled(first, 1, false)
	k.pass(2 * time.Minute)
	k.o.Store.Evict(k.now, k.now, 100, 1)
	if k.record() != nil || b.Keys() != 0 {
		t.Error("the record outlives its reservations")
	}
}

func TestSettledReservationsTakeNoMemory(t *testing.T) {
	k := newTestOwner(t, budgets[1])
	for id := range uint64(1000) {
		k.settle(k.reserve(id, 1, time.Minute), 1)
		x := k.reserve(id, 0, time.Minute)
		k.do(Request{Op: Settle, Args: SettleArgs{ID: id, Signature: x.signature, Rollback: true}})
	}
	expect.InRange(t, "size of the record", len(k.record().Data), 0, 64)
}

func TestAKeyWithOpenReservationsHasNoCell(t *testing.T) {
	k := newTestOwner(t, thousandPer("token_bucket", day))
	k.o.now = func() int64 { return k.now }
	take := Request{Op: Take, Tokens: 1, Counter: noCounter{}}
	hasCell := func() bool {
		k.do(take)
		k.do(take)
		return k.o.findCell(0, 0, "api", "k") != nil
	}
	expect.Equal(t, "a cell before the reservation", hasCell(), true)
	x := k.reserve(1, 400, time.Minute)
	expect.Equal(t, "a cell during the reservation", hasCell(), false)
	k.pass(time.Minute)
	expect.Equal(t, "a cell after the reservation", hasCell(), true)
	expect.Equal(t, "used after a late commit", k.wantSettled(x, 100, false).Used, 106)
}

type noCounter struct{}

func (noCounter) Count(string, int64, int64, int64, int64) {}

func BenchmarkReserveAndSettleBeside1000Open(b *testing.B) {
	for _, algorithm := range []string{"token_bucket", "fixed_window"} {
		b.Run(algorithm, func(b *testing.B) {
			k := newTestOwner(b, bucket.Spec{Algorithm: algorithm, Rates: []bucket.Rate{bucket.Per(1e9, 365*day)}})
			for id := range uint64(1000) {
				k.pass(time.Millisecond)
				k.reserve(id, 50, 5*time.Minute)
			}
			for b.Loop() {
				k.settle(k.reserve(1000, 50, 5*time.Minute), 5)
			}
			b.ReportMetric(float64(len(k.record().Data)), "B/record")
		})
	}
}
