package clustertest

import (
	"context"
	"errors"
	"flag"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
)

var budgetSeeds = flag.Uint64("budget-seeds", 2, "how many schedules of faults the reservations go through")

const (
	twinBudget = 6000
	twinTTL    = 3 * time.Second
)

// budgetTwin is what the callers of one key know. It is a counter and a list under one lock.
type budgetTwin struct {
	b   *bubble
	key string

	mu       sync.Mutex
	spent    int64 // the costs of the answered commits
	promises []*promise
}

// promise is an answered reservation. From then on the key surely lacks tokens, until the time until.
type promise struct {
	tokens   int64
	answered time.Time
	until    time.Time // zero: for ever
}

// reserved notes an answered reservation, which was asked for at the time sent. It checks the budget: the key had room
// for this reservation beside all that was promised before it was sent, and still is.
func (w *budgetTwin) reserved(estimate int64, sent time.Time) *promise {
	w.mu.Lock()
	defer w.mu.Unlock()
	sum := estimate
	for _, p := range w.promises {
		holds := p.until.IsZero() || time.Now().Before(p.until)
		if holds && p.answered.Before(sent) {
			sum += p.tokens
		}
	}
	if sum > twinBudget {
		w.b.problem("%s: a reservation of %d has passed, which makes %d", w.key, estimate, sum)
	}
	p := &promise{tokens: estimate, answered: time.Now(), until: sent.Add(twinTTL - 100*time.Millisecond)}
	w.promises = append(w.promises, p)
	return p
}

// committing notes that a commit is under way, so the key may have got the rest of the estimate back.
func (w *budgetTwin) committing(p *promise, cost int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p.tokens = min(p.tokens, cost)
}

// committed notes the first answer to a commit.
func (w *budgetTwin) committed(p *promise, cost int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.spent += cost
	*p = promise{tokens: cost, answered: time.Now()}
}

// anyLife returns a node that runs.
func (b *bubble) anyLife(rng *rand.Rand) *life {
	for {
		if l := b.hosts[rng.IntN(len(b.hosts))].life.Load(); l != nil {
			return l
		}
	}
}

// call reserves at one node. Then it forgets the reservation, or commits it at other nodes, in time or late.
func (w *budgetTwin) call(rng *rand.Rand) {
	estimate, cost := 1+rng.Int64N(60), rng.Int64N(81)
	sent := time.Now()
	r, d := w.b.anyLife(rng).lim.Reserve(context.Background(), w.key, estimate, twinTTL)
	if !d.OK {
		return
	}
	p := w.reserved(estimate, sent)
	switch rng.IntN(20) {
	case 0:
		return
	case 1:
		time.Sleep(twinTTL + time.Second)
	default:
		time.Sleep(time.Duration(rng.Int64N(int64(300 * time.Millisecond))))
	}
	w.committing(p, cost)
	w.commit(rng, r.ID(), cost)
	w.committed(p, cost)
	if rng.IntN(3) == 0 {
		time.Sleep(time.Duration(rng.Int64N(int64(time.Second))))
		if s := w.commit(rng, r.ID(), cost); !s.Repeated {
			w.b.problem("%s: a second commit was not a repeat: %+v", w.key, s)
		}
	}
}

// commit repeats a commit until a node answers it.
func (w *budgetTwin) commit(rng *rand.Rand, id string, cost int64) (s jatah.Settlement) {
	for range 300 {
		r, _ := w.b.anyLife(rng).node.Reservation(id)
		s = r.Commit(context.Background(), cost)
		if !errors.Is(s.Err, jatah.ErrUnreachable) && !errors.Is(s.Err, jatah.ErrClosed) {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	if s.Err != nil {
		w.b.problem("%s: commit: %v", w.key, s.Err)
	}
	return s
}

// budgetFaults each end with all nodes running. None loses an owner together with its backup.
var budgetFaults = []struct {
	name string
	do   func(b *bubble, victim *host)
}{
	{"crash", func(b *bubble, h *host) {
		h.crash()
		time.Sleep(time.Duration(b.rng.Int64N(int64(3 * time.Second))))
		h.open()
	}},
	{"death of a host", func(b *bubble, h *host) {
		h.die()
		time.Sleep(4 * time.Second)
		b.heal()
		h.open()
	}},
	{"cut", func(b *bubble, h *host) {
		b.partition([]*host{h}, b.others(h))
		time.Sleep(time.Duration(b.rng.Int64N(int64(4 * time.Second))))
		b.heal()
	}},
	{"cut in one direction", func(b *bubble, h *host) {
		b.cut(h, oneOf(b.rng, b.others(h)...))
		time.Sleep(4 * time.Second)
		b.heal()
	}},
	{"loss", func(b *bubble, _ *host) {
		b.weather(simnet.Conditions{Loss: 0.1, Duplicate: 0.05, DelayMax: 10 * time.Millisecond})
		time.Sleep(3 * time.Second)
		b.weather(fine)
	}},
	{"rolling deployment", func(b *bubble, _ *host) {
		for _, h := range b.hosts[:3] {
			h.leave()
			h.open()
			b.together(time.Minute, len(b.hosts))
			time.Sleep(time.Second)
		}
	}},
}

func TestReservationsUnderFaultsMatchTheirTwin(t *testing.T) {
	algorithms := []string{jatah.FixedWindow, jatah.SlidingWindow, jatah.TokenBucket}
	for seed := *firstSeed; seed < *firstSeed+*budgetSeeds; seed++ {
		limit := jatah.Limit{Name: "budget", Algorithm: algorithms[seed%3], Rate: jatah.PerDay(twinBudget)}
		if limit.Algorithm == jatah.TokenBucket { // no whole token refills during the test
			limit.Rate, limit.Burst = jatah.PerDay(1), twinBudget
		}
		if seed%2 == 0 {
			limit.Parent = "all"
		}
		inBubble(t, seed, limit, 3, func(b *bubble) { b.playBudgets(3 + int((seed-1)%8)) })
	}
}

func (b *bubble) playBudgets(nodes int) {
	parent := jatah.Limit{Name: "all", Algorithm: jatah.FixedWindow, Rate: jatah.PerDay(10 * twinBudget)}
	b.tune = func(cfg *jatah.Config) { cfg.Limits = []jatah.Limit{parent, b.limit} }
	b.start(nodes)
	var stop atomic.Bool
	var callers sync.WaitGroup
	var twins []*budgetTwin
	for i, key := range b.keys {
		w := &budgetTwin{b: b, key: key}
		twins = append(twins, w)
		for range 1 + 2*i { // the first key stays within its budget, and the last one runs out
			rng := rand.New(rand.NewPCG(b.seed, b.rng.Uint64()))
			callers.Go(func() {
				for !stop.Load() {
					w.call(rng)
					time.Sleep(50 * time.Millisecond)
				}
			})
		}
	}
	for _, i := range b.rng.Perm(len(budgetFaults))[:3] {
		victim := b.owner(oneOf(b.rng, b.keys...))
		b.t.Logf("seed %d, %d nodes, after %v: %s, %s", b.seed, nodes, b.now(), budgetFaults[i].name, victim.name)
		budgetFaults[i].do(b, victim)
		b.together(time.Minute, nodes)
		time.Sleep(3 * time.Second)
	}
	stop.Store(true)
	callers.Wait()
	time.Sleep(twinTTL + time.Second)
	var sum int64
	for _, w := range twins {
		b.wantSpent(b.limit.Name, w.key, w.spent)
		sum += w.spent
	}
	if b.limit.Parent != "" {
		b.wantSpent(parent.Name, parent.Name, sum)
	}
}

func (b *bubble) wantSpent(limit, key string, spent int64) {
	st, err := limiterAt(b.anyLife(b.rng).node, limit).Peek(context.Background(), key)
	if err != nil || st.Spent != spent || st.Reserved != 0 || spent == 0 {
		b.problem("%+v, %v; want %d spent and nothing reserved", st, err, spent)
	}
}
