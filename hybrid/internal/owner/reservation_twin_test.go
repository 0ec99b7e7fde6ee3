package owner

import (
	flags "flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

var twinSeeds = flags.Uint64("twin-seeds", 4, "how many random histories each rule goes through beside its twin")

// The twin's limit is 1000 tokens in a period. All its times are whole steps, in which a bucket refills one token.
const (
	twinLimit  = 1000
	twinPeriod = int64(time.Hour)
	twinStep   = twinPeriod / twinLimit
)

// twinUse is one charge. A settle or an expiry corrects it, as if the actual cost had been known from the start.
type twinUse struct {
	at, tokens int64 // negative tokens are an unnamed refund in a bucket
	queued     int64 // of a bucket: the tokens that have not refilled, if they refill in the order of the list
	open       bool
}

// twin keeps all uses since the last reset, and works everything out from that list.
type twin struct {
	algorithm string
	now       int64
	uses      []*twinUse
}

func (w *twin) charge(n int64) *twinUse {
	u := &twinUse{at: w.now, tokens: n, queued: n}
	w.uses = append(w.uses, u)
	return u
}

func (u *twinUse) lowerTo(n int64) {
	u.queued = max(0, u.queued-max(0, u.tokens-n))
	u.tokens = min(u.tokens, n)
	u.open = false
}

func (w *twin) advanceTo(now int64) {
	refill := (now - w.now) / twinStep
	for _, u := range w.uses {
		n := min(u.queued, refill)
		u.queued -= n
		refill -= n
	}
	w.now = now
}

// refund takes away the newest tokens that no reservation holds.
func (w *twin) refund(n int64) {
	if w.algorithm == "token_bucket" {
		w.uses = append(w.uses, &twinUse{at: w.now, tokens: -n})
		return
	}
	for _, u := range slices.Backward(w.uses) {
		if !u.open {
			cut := min(n, u.tokens)
			u.tokens -= cut
			n -= cut
		}
	}
}

// used returns the least and the most that the owner may count. They differ only for a bucket.
func (w *twin) used() (least, most int64) {
	var current, previous, last int64
	for _, u := range w.uses {
		windowsAgo := w.now/twinPeriod - u.at/twinPeriod
		switch {
		case w.algorithm == "token_bucket":
			least = max(0, max(0, least-(u.at-last)/twinStep)+u.tokens)
			most += u.queued
			last = u.at
		case w.algorithm == "sliding_log":
			if w.now-u.at < twinPeriod {
				current += u.tokens
			}
		case windowsAgo == 0:
			current += u.tokens
		case windowsAgo == 1 && w.algorithm == "sliding_window":
			previous += u.tokens
		}
	}
	if w.algorithm == "token_bucket" {
		return max(0, least-(w.now-last)/twinStep), most
	}
	used := current + previous - previous*(w.now%twinPeriod)/twinPeriod
	return used, used
}

type twinReservation struct {
	ticket
	use           *twinUse
	estimate, end int64
	settled       bool
}

// twinRun sends the same random operations to an owner and to the twin.
type twinRun struct {
	*desk
	twin         twin
	rnd          *rand.Rand
	reservations []*twinReservation
	refunds      bool // it also makes unnamed refunds
}

func (r *twinRun) wait(steps int64) {
	to := r.now + steps*twinStep
	slices.SortStableFunc(r.reservations, func(a, b *twinReservation) int { return int(a.end/twinStep - b.end/twinStep) })
	for _, x := range r.reservations {
		if x.use.open && x.end <= to {
			r.twin.advanceTo(x.end)
			x.use.lowerTo(0)
		}
	}
	r.twin.advanceTo(to)
	r.now = to
	r.reservations = slices.DeleteFunc(r.reservations, func(x *twinReservation) bool {
		return x.end+int64(LateCommit) < to
	})
}

func (r *twinRun) settleOne() {
	x := r.reservations[r.rnd.IntN(len(r.reservations))]
	cost := r.rnd.Int64N(x.estimate+10) * r.rnd.Int64N(2)
	if d := r.settle(x.ticket, cost); d.Status != OK || d.Repeated != x.settled {
		r.Fatalf("settled before: %v, but got %+v", x.settled, d)
	}
	switch {
	case x.settled:
	case x.use.open:
		x.use.lowerTo(cost)
		r.twin.charge(max(0, cost-x.estimate))
	default:
		r.twin.charge(cost)
	}
	x.settled = true
}

// admit takes or reserves. The answer must agree with the look before it.
func (r *twinRun) admit(op Op) {
	n, ttl := 1+r.rnd.Int64N(60), (1+r.rnd.Int64N(1500))*twinStep
	fits := r.used()+n <= twinLimit
	id := r.rnd.Uint64()
	d := r.do(Request{Op: op, N: n, Reservation: id, TTL: time.Duration(ttl)})
	if fits != (d.Status == OK) {
		r.Fatalf("%d tokens fit: %v, but got %+v", n, fits, d)
	}
	if !fits {
		return
	}
	use := r.twin.charge(n)
	if op == Reserve {
		use.open = true
		r.reservations = append(r.reservations,
			&twinReservation{ticket: ticket{id, d.Seal}, use: use, estimate: n, end: r.now + ttl})
	}
}

func (r *twinRun) step() {
	switch dice := r.rnd.IntN(1000); {
	case dice < 2:
		r.do(Request{Op: Reset})
		r.twin.uses = nil
	case dice < 6:
		r.wait(r.rnd.Int64N(1200))
	case dice < 30 && r.refunds:
		n := r.rnd.Int64N(300)
		r.do(Request{Op: Refund, N: n})
		r.twin.refund(n)
	case dice < 250:
		r.wait(r.rnd.Int64N(20))
	case dice < 290:
		r.admit(Take)
	case dice < 550 || len(r.reservations) == 0:
		r.admit(Reserve)
	default:
		r.settleOne()
	}
}

// Windows and logs must count exactly what the twin counts. A bucket must count at least what it would if it had known
// each actual cost from the start, and at most the tokens that have not refilled in the order of their takes.
func TestReservationsMatchAPlainTwin(t *testing.T) {
	rates := []bucket.Rate{bucket.Per(twinLimit, time.Hour)}
	for _, spec := range []bucket.Spec{
		{Algorithm: "token_bucket", Rates: rates},
		{Algorithm: "fixed_window", Rates: rates},
		{Algorithm: "fixed_window", Rates: rates, Calendar: "hour"},
		{Algorithm: "sliding_window", Rates: rates},
		{Algorithm: "sliding_log", Rates: rates},
	} {
		for seed := range *twinSeeds {
			r := twinRun{desk: newDesk(t, spec), rnd: rand.New(rand.NewPCG(seed, 0)), refunds: seed%2 == 1}
			r.twin = twin{algorithm: spec.Algorithm, now: r.now}
			for step := range 1000 {
				r.step()
				least, most := r.twin.used()
				if used := r.used(); used < least || used > most {
					t.Fatalf("%v, seed %d, step %d: %d are used, want %d to %d", r.policy.Rule, seed, step, used, least, most)
				}
			}
		}
	}
}
