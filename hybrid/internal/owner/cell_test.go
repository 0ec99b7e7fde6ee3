package owner

import (
	"math/rand/v2"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// busyKey is the only key of a standalone owner.
type busyKey struct {
	*fixture
	o         *Owner
	onReading func() // if set, it runs once, right after the owner has read the clock
}

func newBusyKey(t testing.TB, algorithm string, rate bucket.Rate) *busyKey {
	b := &busyKey{fixture: newFixture(t, bucket.Spec{Algorithm: algorithm, Rates: []bucket.Rate{rate}})}
	b.o = New(b.owner().cfg, replica.Config{Partitions: 1, Budget: budget.New(0, 0), Now: b.readClock})
	return b
}

func (b *busyKey) readClock() clock.Instant {
	now := b.now
	if f := b.onReading; f != nil {
		b.onReading = nil
		f()
	}
	return now
}

func (*busyKey) Count(string, int64, int64, int64, int64) {}

func (b *busyKey) cell() *Cell { return b.o.Cell(&b.policy, 0, 0, "k") }

// do applies an operation as the engine does: a take and a peek try the cell first.
func (b *busyKey) do(op Op, n int64, args Payload) (reply Reply) {
	if c := b.cell(); c != nil && op == Take {
		if out, decided := b.o.Take(c, n, b.now, false); decided {
			return Reply{Status: OK, Free: out.Remaining}
		}
	}
	r := &Request{Policy: &b.policy, Key: "k", Op: op, Tokens: n, Args: args, Counter: b, From: 1}
	if op == Peek {
		if result, found := b.o.PeekCell(r, &reply); found {
			reply.Result = result
			return reply
		}
	}
	b.o.Decide(b.now, r, &reply)
	return reply
}

// heat takes two tokens, which gives the key a cell.
func (b *busyKey) heat() *busyKey {
	b.do(Take, 1, nil)
	b.do(Take, 1, nil)
	if b.cell() == nil {
		b.Fatal("the key has no cell")
	}
	return b
}

// Two owners get the same requests, but one of them may open no cell. Their replies must stay the same.
func TestACellAgreesWithTheRecord(t *testing.T) {
	for _, algorithm := range []string{"token_bucket", "fixed_window", "sliding_window"} {
		t.Run(algorithm, func(t *testing.T) {
			const steps = 20_000
			rate := bucket.Per(50, time.Second)
			b, reference := newBusyKey(t, algorithm, rate), newBusyKey(t, algorithm, rate)
			reference.o.cells.open.Store(maxCells)
			random, withCell := rand.New(rand.NewPCG(1, 2)), 0
			for i := range steps {
				b.now = b.now.Add(time.Duration(random.Int64N(int64(10 * ms))))
				reference.now = b.now
				op, n := []Op{Take, Take, Peek, Refund}[random.IntN(4)], 1+random.Int64N(8)
				var args Payload
				switch {
				case i%5000 == 1000: // both keys need a record, or only one would remember the reset
					b.do(Charge, 1, nil)
					reference.do(Charge, 1, nil)
					op, n = Reset, 0
				case i%100 == 0:
					b.o.Fold(b.now)
				case op == Refund && random.IntN(2) == 0:
					args = RefundArgs{TakenAt: b.now.Add(-time.Duration(random.Int64N(int64(200 * ms)))), AnyAge: true}
				}
				if b.cell() != nil {
					withCell++
				}
				got, want := b.do(op, n, args), reference.do(op, n, args)
				if op == Take {
					got, want = Reply{Status: got.Status, Free: got.Free}, Reply{Status: want.Status, Free: want.Free}
				}
				if !reflect.DeepEqual(got, want) {
					t.Fatalf("step %d, operation %d of %d: got %+v, want %+v", i, op, n, got, want)
				}
			}
			if withCell < steps/2 {
				t.Errorf("only %d of %d requests have found a cell", withCell, steps)
			}
		})
	}
}

func TestAKeyWhoseTakesAreAllRefundedKeepsItsCell(t *testing.T) {
	b := newBusyKey(t, "token_bucket", bucket.Per(100, time.Hour))
	for range 2 {
		b.do(Take, 1, nil)
		b.do(Refund, 1, nil)
	}
	first := b.cell()
	b.do(Take, 1, nil)
	expect.Equal(t, "tokens after the refund", b.do(Refund, 1, nil).Free, 100)
	expect.Equal(t, "the cell has lasted", first != nil && b.cell() == first, true)
	_, evicted := b.sweep()
	expect.Equal(t, "records that give way to a new key", evicted, 1)
}

// sweep evicts the key if it is full, as a search for room does a moment later.
func (b *busyKey) sweep() (looked, evicted int) {
	b.now = b.now.Add(time.Microsecond)
	p, _ := b.o.Store.Lock(0, b.now)
	defer p.Unlock()
	return p.Sweep(b.now, func(r *replica.Record) clock.Instant { return b.o.Expires(b.now, r) })
}

func TestARefundThatFillsAKeyForgetsItsPlan(t *testing.T) {
	b := newBusyKey(t, "token_bucket", bucket.Per(100, time.Hour))
	b.policy = NewPolicy("api", quota.ID{Plan: "pro"}, b.policy.Meter)
	b.heat().do(Refund, 2, nil)
	looked, _ := b.sweep()
	expect.Equal(t, "records", looked, 0)
	expect.Equal(t, "has a cell", b.cell() != nil, false)
}

func TestAPeekIsNotOlderThanTheTakesThatItSees(t *testing.T) {
	b := newBusyKey(t, "token_bucket", bucket.Per(100, 100*time.Second)).heat()
	b.onReading = func() {
		b.now = b.now.Add(time.Minute) // the key refills
		b.do(Take, 1, nil)
	}
	if left := b.do(Peek, 0, nil).Free; left < 98 {
		t.Errorf("the peek shows %d tokens, but the key never had fewer than 98", left)
	}
}

func TestAPeekDoesNotReadAClosedCell(t *testing.T) {
	b := newBusyKey(t, "token_bucket", bucket.Per(100, time.Hour)).heat()
	b.cell().tokens.Freeze()
	_, found := b.o.PeekCell(&Request{Policy: &b.policy, Key: "k", Op: Peek}, new(Reply))
	expect.Equal(t, "found", found, false)
}

func TestARefundLosesNoTakeThatOvertakesIt(t *testing.T) {
	b := newBusyKey(t, "token_bucket", bucket.Per(100, time.Hour)).heat()
	b.onReading = func() { b.do(Take, 10, nil) }
	b.do(Refund, 1, nil)
	expect.Equal(t, "tokens", b.do(Peek, 0, nil).Free, 100-2-10+1)
}

// Run this test with the race detector too. The clock stands still, so each token must be accounted for.
func TestConcurrentTakesPeeksAndRefundsAddUp(t *testing.T) {
	const burst, callers, rounds = 100_000, 8, 2000
	b := newBusyKey(t, "token_bucket", bucket.Per(burst, 1000*time.Hour)).heat()
	var used atomic.Int64
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for i := range rounds {
				b.do(Take, 3, nil)
				b.do(Refund, 2, nil)
				if atLeast := used.Add(1); b.do(Peek, 0, nil).Used < atLeast {
					t.Errorf("a peek misses some of %d tokens", atLeast)
					return
				}
				if i%500 == 0 {
					b.o.Fold(b.now)
				}
			}
		})
	}
	wg.Wait()
	expect.Equal(t, "used", b.do(Peek, 0, nil).Used, 2+callers*rounds)
}
