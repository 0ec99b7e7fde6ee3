package owner

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// The model's limit is 1000 tokens in a period. All its times are whole steps, in which a bucket refills one token.
const (
	modelLimit  = 1000
	modelPeriod = int64(time.Hour)
	modelStep   = modelPeriod / modelLimit
)

// A modelCharge is one charge. A settlement or an expiry lowers it.
type modelCharge struct {
	at, tokens int64
	open       bool
}

// model is the reference model. A window or a log sums its charges, and a bucket needs only its deficit.
type model struct {
	algorithm string
	now       int64
	charges   []*modelCharge
	deficit   int64
}

func (w *model) charge(n int64) *modelCharge {
	u := &modelCharge{at: w.now, tokens: n}
	w.charges = append(w.charges, u)
	w.deficit += n
	return u
}

// lower returns all but n tokens of a charge. A bucket gets them all, unless the charge is older than its fill time.
func (w *model) lower(u *modelCharge, n int64) {
	back := max(0, u.tokens-n)
	if w.now-u.at < modelPeriod {
		w.deficit = max(0, w.deficit-back)
	}
	u.tokens -= back
	u.open = false
}

func (w *model) advanceTo(now int64) {
	w.deficit = max(0, w.deficit-(now-w.now)/modelStep)
	w.now = now
}

func (w *model) used() int64 {
	if w.algorithm == "token_bucket" {
		return w.deficit
	}
	var current, previous int64
	for _, u := range w.charges {
		windowsAgo := w.now/modelPeriod - u.at/modelPeriod
		switch {
		case w.algorithm == "sliding_log":
			if w.now-u.at < modelPeriod {
				current += u.tokens
			}
		case windowsAgo == 0:
			current += u.tokens
		case windowsAgo == 1 && w.algorithm == "sliding_window":
			previous += u.tokens
		}
	}
	return current + previous - previous*(w.now%modelPeriod)/modelPeriod
}

type modelReservation struct {
	reservationID
	use           *modelCharge
	estimate, end int64
	committed     bool
}

// modelRun sends the same random operations to an owner and to the model.
type modelRun struct {
	*testOwner
	model        model
	rnd          *rand.Rand
	reservations []*modelReservation
}

func (r *modelRun) wait(steps int64) {
	to := r.now + steps*modelStep
	slices.SortStableFunc(r.reservations, func(a, b *modelReservation) int { return cmp.Compare(a.end, b.end) })
	for _, x := range r.reservations {
		if x.use.open && x.end <= to {
			r.model.advanceTo(x.end)
			r.model.lower(x.use, 0)
		}
	}
	r.model.advanceTo(to)
	r.now = to
	r.reservations = slices.DeleteFunc(r.reservations, func(x *modelReservation) bool {
		return x.end+int64(LateCommit) < to
	})
}

func (r *modelRun) settleOne() {
	x := r.reservations[r.rnd.IntN(len(r.reservations))]
	cost := r.rnd.Int64N(x.estimate+10) * r.rnd.Int64N(2)
	changesNothing := x.committed || !x.use.open && cost == 0
	if d := r.settle(x.reservationID, cost); d.Status != OK || d.Duplicate != changesNothing {
		r.Fatalf("changes nothing: %v, but got %+v", changesNothing, d)
	}
	switch {
	case x.committed:
	case x.use.open:
		r.model.lower(x.use, cost)
		r.model.charge(max(0, cost-x.estimate))
	default:
		r.model.charge(cost)
	}
	x.committed = x.committed || cost > 0
}

// admit takes or reserves. The decision must agree with the preceding peek.
func (r *modelRun) admit(op Op) {
	n, ttl := 1+r.rnd.Int64N(60), (1+r.rnd.Int64N(1500))*modelStep
	fits := r.used()+n <= modelLimit
	id := r.rnd.Uint64()
	d := r.do(Request{Op: op, Tokens: n, Args: ReserveArgs{ID: id, TTL: time.Duration(ttl)}})
	if fits != (d.Status == OK) {
		r.Fatalf("%d tokens fit: %v, but got %+v", n, fits, d)
	}
	if !fits {
		return
	}
	use := r.model.charge(n)
	if op == Reserve {
		use.open = true
		r.reservations = append(r.reservations,
			&modelReservation{reservationID: reserved(id, d), use: use, estimate: n, end: r.now + ttl})
	}
}

func (r *modelRun) step() {
	isBucket := r.model.algorithm == "token_bucket" // in a window, a later cancel would return the tokens of other takes
	switch dice := r.rnd.IntN(1000); {
	case dice < 4:
		r.wait(r.rnd.Int64N(1200))
	case dice < 6 && isBucket:
		r.do(Request{Op: Reset})
		r.model.deficit = 0
	case dice < 30 && isBucket:
		n := r.rnd.Int64N(300)
		r.do(Request{Op: Refund, Tokens: n})
		r.model.deficit = max(0, r.model.deficit-n)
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

func TestReservationsMatchAReferenceModel(t *testing.T) {
	scale.SkipUnderRace(t)
	rates := []bucket.Rate{bucket.Per(modelLimit, time.Hour)}
	for _, spec := range []bucket.Spec{
		{Algorithm: "token_bucket", Rates: rates},
		{Algorithm: "fixed_window", Rates: rates},
		{Algorithm: "fixed_window", Rates: rates, Calendar: "hour"},
		{Algorithm: "sliding_window", Rates: rates},
		{Algorithm: "sliding_log", Rates: rates},
	} {
		for i := range uint64(scale.Times(4)) {
			seed := scale.FirstSeed() + i
			r := modelRun{testOwner: newTestOwner(t, spec), rnd: rand.New(rand.NewPCG(seed, 0))}
			r.model = model{algorithm: spec.Algorithm, now: r.now}
			for step := range 1000 {
				r.step()
				if used, want := r.used(), r.model.used(); used != want {
					t.Fatalf("%v, seed %d, step %d: %d are used, want %d", r.policy.Rule, seed, step, used, want)
				}
			}
		}
	}
}
