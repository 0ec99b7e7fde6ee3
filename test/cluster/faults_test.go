package clustertest

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/longer"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Kinds of faults, one letter each, so that a schedule can be named.
const (
	faultPartition = 'p' // two groups that do not hear each other, for less than grace
	faultOneWay    = 'a' // some links are cut in one direction
	faultTriangle  = 't' // two nodes do not hear each other, and everybody hears both
	faultPause     = 's' // a host that neither reads nor sends, perhaps until it is declared dead
	faultCrash     = 'c' // for good
	faultRestart   = 'r' // a crash, and a new process of the same name
	faultLeave     = 'l' // in good order
	faultJoin      = 'j'
	faultRolling   = 'R' // every member in turn leaves and comes back
)

// memberFaults are all the faults above.
const memberFaults = "patscrljR"

// rough is the worst weather that the guarantees are checked in.
func rough(loss float64) simnet.Conditions {
	return simnet.Conditions{Loss: loss, Duplicate: 0.05, DelayMin: 200 * time.Microsecond,
		DelayMax: 1200 * time.Microsecond,
		Straggle: 0.02, StraggleMax: 400 * time.Millisecond}
}

// victim returns the owner of the first key half of the time, and otherwise any running node.
func (b *bubble) victim() *host {
	if b.rng.IntN(2) == 0 {
		if h := b.find(b.keys[0]); h != nil {
			return h
		}
	}
	up := b.up()
	return up[b.rng.IntN(len(up))]
}

// strike lets a fault happen, and returns when it is over.
func (b *bubble) strike(kind rune) {
	x := b.victim()
	b.t.Logf("after %v: fault %c, victim %s", b.now(), kind, x.name)
	defer func() { b.t.Logf("after %v: the fault is over", b.now()) }()
	some := func(lo, hi time.Duration) time.Duration { return lo + time.Duration(b.rng.Float64()*float64(hi-lo)) }
	switch kind {
	case faultPartition:
		var a, c []*host
		for _, h := range b.hosts {
			if h != x && b.rng.IntN(2) == 0 {
				a = append(a, h)
			} else {
				c = append(c, h)
			}
		}
		b.partition(a, c)
		time.Sleep(some(time.Second, 15*time.Second))
		b.heal()
	case faultOneWay:
		for _, h := range b.hosts {
			for _, o := range b.hosts {
				if h != o && b.rng.Float64() < 0.3 {
					b.cut(h, o)
				}
			}
		}
		time.Sleep(some(time.Second, 12*time.Second))
		b.heal()
	case faultTriangle:
		for _, h := range b.others(x) {
			if b.rng.IntN(2) == 0 {
				b.partition([]*host{x}, []*host{h})
			}
		}
		time.Sleep(some(time.Second, 12*time.Second))
		b.heal()
	case faultPause:
		x.pause()
		time.Sleep(some(200*time.Millisecond, 10*time.Second))
		x.resume()
	case faultCrash:
		x.crash()
	case faultRestart:
		x.crash()
		time.Sleep(some(300*time.Millisecond, 3*time.Second))
		b.boot(x)
	case faultLeave:
		x.leave()
	case faultJoin:
		for _, h := range b.hosts {
			if h.life.Load() == nil {
				b.boot(h)
				return
			}
		}
	case faultRolling:
		for _, h := range b.up() {
			h.leave()
			time.Sleep(some(100*time.Millisecond, 2*time.Second))
			b.boot(h)
			if b.rng.IntN(2) == 0 {
				_ = testnode.WaitDecides(b.t.Context(), h.node())
			}
		}
	}
}

// boot starts a process that is asked before it is ready.
func (b *bubble) boot(h *host) {
	if _, err := h.try(); err != nil {
		b.problem("%s starts: %v", h.name, err)
	}
}

// schedule has all parameters of one random run.
type schedule struct {
	seed   uint64
	limit  jatah.Limit
	loss   float64
	faults string // kinds to draw from; none: only the weather
	flash  bool   // idle, with a spike within 50 ms of each fault; false: constant overload
	skew   bool   // 90 % of the load on one node
}

func (s schedule) String() string {
	load := "saturated"
	if s.flash {
		load = "flash"
	}
	if s.skew {
		load += ", skewed"
	}
	rate := fmt.Sprintf("%v burst %d", s.limit.Rate, s.limit.Burst)
	if s.limit.Algorithm != "" {
		rate = fmt.Sprint(s.limit.Algorithm, s.limit.Rate, s.limit.Rates)
	}
	return fmt.Sprintf("seed %d: %v %v %v phi %v, loss %v, faults %q, %s",
		s.seed, s.limit.Mode, s.limit.Fallback, rate, s.limit.Overshoot, s.loss, s.faults, load)
}

// run plays three faults, some seconds apart, and checks both promises and that all is well afterwards.
func (s schedule) run(t *testing.T) {
	inBubble(t, s.seed, s.limit, 2, func(b *bubble) {
		n := 3 + b.rng.IntN(3)
		u := b.users(jatah.Limit{Name: "daily", Rate: jatah.PerDay(1000), Mode: s.limit.Mode})
		b.tune = u.configure
		b.start(n)
		b.add(1) // a spare
		if s.skew {
			for _, h := range b.hosts[1:] {
				h.weight = 0.1 / 0.9 / float64(len(b.hosts)-1)
			}
		}
		b.generate()
		if s.limit.Mode != jatah.Split { // uneven load does not fit into a share
			u.add(s.limit)
			u.send(100*time.Millisecond, false)
		}
		b.weather(rough(s.loss))
		load := 4 * perSecond(s.limit) * float64(len(b.keys))
		if !s.flash {
			b.offer(load)
		}
		forgotten := 0.0
		for range 3 {
			forgotten += s.event(b, load)
		}
		b.weather(rough(0))
		for _, h := range b.hosts[:n] {
			if h.life.Load() == nil {
				b.boot(h)
			}
		}
		b.together(30*time.Second, len(b.up()))
		b.rest()
		u.check(false)
		b.checkExcess(forgotten)
		t.Logf("excess %.3f, %d requests %v", b.excess(), b.offered, b.bySource)
		if b.slowest > b.longestDecision() {
			t.Errorf("a decision took %v", b.slowest)
		}
	})
}

// event plays one fault with a pause before and after it. It returns the excess that the fault may cause, not counting
// the fallback.
func (s schedule) event(b *bubble, load float64) (forgotten float64) {
	time.Sleep(time.Duration(1+b.rng.IntN(4000)) * time.Millisecond)
	if s.flash {
		time.AfterFunc(time.Duration(b.rng.IntN(50))*time.Millisecond, func() { b.offer(load) })
	}
	if s.faults != "" {
		kind, begin := rune(s.faults[b.rng.IntN(len(s.faults))]), b.now()
		if b.strike(kind); !strings.ContainsRune("jlR", kind) {
			forgotten = float64(b.most()) // the backup may have missed all that the owner gave
		}
		if s.limit.Mode == jatah.Split { // the table divides the whole limit, and a minority keeps its shares
			forgotten += perSecond(s.limit) * (b.now() - begin + failOver).Seconds() / 2
		}
	}
	time.Sleep(time.Duration(b.rng.IntN(7000)) * time.Millisecond)
	if s.flash {
		b.offer(0)
		time.Sleep(2 * time.Second)
	}
	return forgotten
}

// longestDecision is the ask timeout, plus 5 ms for the timer's resolution and a round trip. With fallback wait, a
// request may wait for a hand-off for up to 20 timeouts. With fallback share, it may wait for a stand-in too.
func (b *bubble) longestDecision() time.Duration {
	wait := 50 * time.Millisecond
	if b.limit.Fallback == jatah.FallbackWait {
		wait *= 20
	}
	if b.limit.Fallback == jatah.FallbackShare {
		wait *= 2
	}
	return wait + 5*time.Millisecond + 2400*time.Microsecond
}

func (s schedule) check(t *testing.T) {
	t.Run(fmt.Sprintf("seed %d", s.seed), func(t *testing.T) {
		t.Parallel()
		t.Log(s)
		s.run(t)
	})
}

// draw makes the schedule of a seed. Consecutive seeds go through all modes and fallbacks.
func draw(seed uint64, faults string) schedule {
	rng := rand.New(rand.NewPCG(seed, 2))
	sizes := []struct{ rate, burst int64 }{{200, 10}, {30, 100}, {200, 50}}
	size := sizes[rng.IntN(len(sizes))]
	s := schedule{seed: seed, faults: faults, loss: []float64{0, 0.02, 0.1, 0.2}[rng.IntN(4)], flash: seed/4%2 == 1,
		skew: rng.IntN(3) == 0,
		limit: jatah.Limit{Name: "api", Rate: jatah.PerSecond(size.rate), Burst: size.burst,
			Mode:     []jatah.Mode{jatah.Hybrid, jatah.Strict}[seed%2],
			Fallback: []jatah.Fallback{jatah.FallbackWait, jatah.FallbackShare}[seed/2%2]}}
	if seed%5 == 0 {
		s.limit.Overshoot = 0.1
	}
	return s
}

// count is how many schedules to run, with fewer when time is short.
func count(short int) uint64 {
	if testing.Short() {
		return uint64(short)
	}
	return uint64(*schedules)
}

func TestNothingAboveTheLimitWhateverHappens(t *testing.T) {
	for i := range count(3) {
		draw(*firstSeed+i, memberFaults).check(t)
	}
}

// Lost, doubled, late and reordered packets alone make no owner let too much through.
// Fallback share adds to it where an answer takes longer than AskTimeout.
func TestBadWeatherAloneMisleadsNoOwner(t *testing.T) {
	longer.Only(t)
	for i := range (count(1) + 1) / 2 {
		draw(*firstSeed+i, "").check(t)
	}
}

// A split limit is exact as long as the table stays. A member that is cut off keeps its share beside the others.
func TestSplitIsExactWhileMembershipIsStable(t *testing.T) {
	for i := range (count(1) + 3) / 4 {
		s := draw(*firstSeed+i, []string{"", "pats"}[i%2])
		s.limit.Mode, s.limit.Overshoot = jatah.Split, 0
		s.check(t)
	}
}
