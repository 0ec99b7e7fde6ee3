package owner

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// The twin's limit is 1000 tokens in a period. All its times are whole steps, in which a bucket refills one token.
const (
	twinLimit  = 1000
	twinPeriod = int64(time.Hour)
	twinStep   = twinPeriod / twinLimit
)

// twinUse is one charge. A settle or an expiry lowers it.
type twinUse struct {
	at, tokens int64
	open       bool
}

// twin is the reference model. A window or a log sums its list of uses. A bucket needs only its deficit.
type twin struct {
	algorithm string
	now       int64
	uses      []*twinUse
	deficit   int64
}

func (w *twin) charge(n int64) *twinUse {
	u := &twinUse{at: w.now, tokens: n}
	w.uses = append(w.uses, u)
	w.deficit += n
	return u
}

// lower returns all but n tokens of a use. A bucket gets them in full, unless the use is older than its fill time.
func (w *twin) lower(u *twinUse, n int64) {
	back := max(0, u.tokens-n)
	if w.now-u.at < twinPeriod {
		w.deficit = max(0, w.deficit-back)
	}
	u.tokens -= back
	u.open = false
}

func (w *twin) advanceTo(now int64) {
	w.deficit = max(0, w.deficit-(now-w.now)/twinStep)
	w.now = now
}

func (w *twin) used() int64 {
	if w.algorithm == "token_bucket" {
		return w.deficit
	}
	var current, previous int64
	for _, u := range w.uses {
		windowsAgo := w.now/twinPeriod - u.at/twinPeriod
		switch {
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
	return current + previous - previous*(w.now%twinPeriod)/twinPeriod
}

type twinReservation struct {
	ticket
	use           *twinUse
	estimate, end int64
	committed     bool
}

// twinRun sends the same random operations to an owner and to the twin.
type twinRun struct {
	*desk
	twin         twin
	rnd          *rand.Rand
	reservations []*twinReservation
}

func (r *twinRun) wait(steps int64) {
	to := r.now + steps*twinStep
	slices.SortStableFunc(r.reservations, func(a, b *twinReservation) int { return int(a.end/twinStep - b.end/twinStep) })
	for _, x := range r.reservations {
		if x.use.open && x.end <= to {
			r.twin.advanceTo(x.end)
			r.twin.lower(x.use, 0)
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
	changesNothing := x.committed || !x.use.open && cost == 0
	if d := r.settle(x.ticket, cost); d.Status != OK || d.Duplicate != changesNothing {
		r.Fatalf("changes nothing: %v, but got %+v", changesNothing, d)
	}
	switch {
	case x.committed:
	case x.use.open:
		r.twin.lower(x.use, cost)
		r.twin.charge(max(0, cost-x.estimate))
	default:
		r.twin.charge(cost)
	}
	x.committed = x.committed || cost > 0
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
			&twinReservation{ticket: ticket{id, d.Signature}, use: use, estimate: n, end: r.now + ttl})
	}
}

func (r *twinRun) step() {
	isBucket := r.twin.algorithm == "token_bucket" // in a window, a later cancel would return the tokens of other uses
	switch dice := r.rnd.IntN(1000); {
	case dice < 4:
		r.wait(r.rnd.Int64N(1200))
	case dice < 6 && isBucket:
		r.do(Request{Op: Reset})
		r.twin.deficit = 0
	case dice < 30 && isBucket:
		n := r.rnd.Int64N(300)
		r.do(Request{Op: Refund, N: n})
		r.twin.deficit = max(0, r.twin.deficit-n)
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

func TestReservationsMatchAPlainTwin(t *testing.T) {
	scale.SkipUnderRace(t)
	rates := []bucket.Rate{bucket.Per(twinLimit, time.Hour)}
	for _, spec := range []bucket.Spec{
		{Algorithm: "token_bucket", Rates: rates},
		{Algorithm: "fixed_window", Rates: rates},
		{Algorithm: "fixed_window", Rates: rates, Calendar: "hour"},
		{Algorithm: "sliding_window", Rates: rates},
		{Algorithm: "sliding_log", Rates: rates},
	} {
		for i := range uint64(scale.Times(4)) {
			seed := scale.FirstSeed() + i
			r := twinRun{desk: newDesk(t, spec), rnd: rand.New(rand.NewPCG(seed, 0))}
			r.twin = twin{algorithm: spec.Algorithm, now: r.now}
			for step := range 1000 {
				r.step()
				if used, want := r.used(), r.twin.used(); used != want {
					t.Fatalf("%v, seed %d, step %d: %d are used, want %d", r.policy.Rule, seed, step, used, want)
				}
			}
		}
	}
}
