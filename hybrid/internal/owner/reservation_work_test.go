package owner

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// fullyReserved returns the owner of a key whose tokens are all held by reservations of one token each.
// They end a millisecond apart.
func fullyReserved(t testing.TB, algorithm string, open int64) *testOwner {
	k := newTestOwner(t, bucket.Spec{Algorithm: algorithm, Rates: []bucket.Rate{bucket.Per(open, 365*day)}})
	k.reserve(0, 1, time.Minute)
	k.edit(func(x *key) {
		for id := range uint64(open - 1) {
			k.pass(time.Millisecond)
			x.now = k.now
			x.reserve(&Request{Op: Reserve, Tokens: 1, Args: ReserveArgs{ID: id + 1, TTL: time.Minute}}, &Decision{Status: OK})
		}
	})
	return k
}

// edit changes the key directly, which is quicker than many requests.
func (k *testOwner) edit(change func(*key)) {
	p, _ := k.o.Store.Lock(0, k.now)
	defer p.Unlock()
	x := k.o.load(p, k.now, &Request{Policy: &k.policy, Key: "k"})
	defer x.free()
	change(x)
	x.store(p, "api", "k", day, false)
}

func TestADenialWaitsForManyExpiries(t *testing.T) {
	const open = 20 * maxTriedExpiries
	for _, spec := range budgets {
		for _, n := range []int64{maxTriedExpiries, maxTriedExpiries + 1, open / 2, open - 1} {
			k := fullyReserved(t, spec.Algorithm, open)
			wait := k.do(Request{Op: Take, Tokens: n}).RetryAfter
			k.pass(wait - 1)
			before := k.do(Request{Op: Check, Tokens: n}).Status
			k.pass(time.Millisecond + 1) // in a bucket, the oldest token has refilled in part
			after := k.do(Request{Op: Check, Tokens: n}).Status
			if before != Denied || after != OK {
				t.Errorf("%s, %d tokens: %v before a wait of %v, and %v after it", spec.Algorithm, n, before, wait, after)
			}
		}
	}
}

func BenchmarkAKeyWithTheMostOpenReservations(b *testing.B) {
	for _, algorithm := range []string{"token_bucket", "fixed_window", "sliding_log"} {
		k := fullyReserved(b, algorithm, MaxOpen)
		for name, r := range map[string]Request{
			"denial": {Op: Take, Tokens: MaxOpen}, "peek": {Op: Peek}, "refund": {Op: Refund, Tokens: 1},
		} {
			b.Run(algorithm+"/"+name, func(b *testing.B) {
				for b.Loop() {
					k.do(r)
				}
			})
		}
		b.Run(algorithm+"/expiry", func(b *testing.B) {
			for b.Loop() {
				x := k.o.newKey(k.now + int64(time.Hour))
				x.readCurrent(k.record())
				x.free()
			}
		})
	}
}
