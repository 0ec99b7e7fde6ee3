package hybrid_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/wait"
	"github.com/jatah-io/jatah/internal/testkit/checker"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/model"
)

// TestWorkerSimulation is TestSimulation with workers that wait for permits, and with pauses of keys.
func TestWorkerSimulation(t *testing.T) {
	scale.SkipIfShort(t)
	scale.Seeds(t, scale.Pick(1, 10), func(t *testing.T, seed uint64) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) { simulate(t, seed, "workers", "pauses") })
	})
}

// A workerPool is the workers of one key. The key is not in simulation.keys, because its permits expire during a run.
type workerPool struct {
	key     *simKey
	longest time.Duration // of its jobs
	jobs    []*checker.Job
}

// drawPools adds a limit whose fallback admits and one whose fallback does not, each with short and with long jobs.
func (s *simulation) drawPools() {
	for _, fallbacks := range [][]Fallback{{FallbackWait, FallbackDeny}, {FallbackLocal, FallbackShare, FallbackAllow}} {
		spec := permitSpec(pick(s, []int64{1, 1, 2, 4}), pick(s, []time.Duration{2 * sec, 4 * sec, 15 * sec}))
		l := s.addLimit(inMode(spec, Auto, pick(s, fallbacks)))
		for _, longest := range []time.Duration{pick(s, []time.Duration{200 * ms, sec}), 15 * sec} {
			s.pools = append(s.pools, &workerPool{key: &simKey{limit: l, name: fmt.Sprint("jobs-", longest)}, longest: longest})
		}
	}
}

func (s *simulation) startWorkers() {
	for _, p := range s.pools {
		for range p.key.limit.Max + 1 + s.rng.Int64N(4) {
			s.spawn(func(c *client) {
				for rest := pick(s, []time.Duration{10 * ms, 500 * ms}); c.loaded; c.sleep(c.exponential(rest)) {
					c.runJob(p)
				}
			})
		}
	}
}

// silence is one more fault for the seeds that have workers.
const silence = "silence"

// silenceAHolder freezes or isolates the node of a long job, for so long that all others drop that node.
func (c *client) silenceAHolder() {
	for _, p := range c.pools {
		for _, record := range p.jobs {
			if j := record.Tag.(*job); j.bound && j.Granted && j.Stopped == 0 && p.longest > sec && p.key.mayBeUnavailable() {
				c.suspect = j.node
			}
		}
	}
	if len(c.alive()) == 0 {
		return
	}
	if d := 7*sec + c.uniform(2*sec); c.oneIn(2) {
		c.partition("isolation", c.victim(), d)
	} else {
		c.freezeNode(c.victim()[0], d)
	}
}

// A job is a program's use of one permit. The program is either the process of a node, or a client of the HTTP API.
type job struct {
	checker.Job
	*workerPool
	node    *simNode // that has issued the permit
	engine  *Engine  // of that node's process
	bound   bool
	permit  *Permit
	result  Decision
	expires time.Duration // as the last answer says
}

// runJob asks for a permit, works until the job is done or the permit may be lost, and releases the permit.
func (c *client) runJob(p *workerPool) {
	j := c.askForPermit(p)
	if !j.Granted {
		return
	}
	ttl := p.key.limit.TTL
	hangs := ttl < 5*sec && c.oneIn(20) // it neither renews nor releases
	end := c.now + c.uniform(p.longest)
	if hangs {
		end = c.now + ttl
	} else {
		c.spawn(func(c *client) { c.keepRenewed(j) })
	}
	stopped := c.now
	for j.runs() && c.now < end && j.sureFor() > 0 && (c.loaded || hangs) {
		if c.sleep(min(end-c.now, j.sureFor(), tick)); j.runs() {
			stopped = c.now
		}
	}
	j.Stopped, j.Alarmed = stopped, !hangs && j.runs() && j.sureFor() <= 0
	j.Freed = c.now + ttl + owner.MaxWaiterSleep // nobody tells a waiter of an expiry
	if hangs {
		j.Freed -= ttl
		return
	}
	c.callFor(j, func(ctx context.Context, n *simNode) {
		if Release(ctx, n.handle(j.key), j.key.name, j.permit.ID()) == nil {
			j.Freed = c.now
		}
	})
}

// askForPermit makes one call. Most calls wait, and some of those give up, or have waited elsewhere before.
func (c *client) askForPermit(p *workerPool) *job {
	n := c.runningNodeFor(p.key)
	j := &job{workerPool: p, node: n, engine: n.e, bound: !c.oneIn(3)}
	j.From, j.Since, j.Waits, j.Tag = c.now, c.now, !c.oneIn(6), j
	var patience time.Duration
	if j.Waits && c.oneIn(4) {
		patience = 1 + c.uniform(pick(c.simulation, []time.Duration{2 * ms, 3 * sec}))
	}
	if j.Waits && !j.bound && c.oneIn(2) {
		j.Since -= c.uniform(3 * sec)
	}
	l, key, skew := n.handle(p.key), p.key.name, n.skew
	err := c.call(n, patience, WaitCanceled, func(ctx context.Context) {
		switch ctx.(*call).sleeps = j.Waits; {
		case !j.Waits:
			j.permit, j.result = Acquisition{Detached: !j.bound}.Acquire(ctx, l, key)
		case j.bound:
			j.permit, j.result = wait.Acquire(ctx, l, key, 0)
		default:
			j.permit, j.result = wait.AcquireDetached(ctx, ctx, l, key, 0, j.From-j.Since)
		}
	})
	j.To, j.Granted = c.now, err == nil && j.result.OK
	p.jobs = append(p.jobs, &j.Job)
	if j.Granted {
		j.expires = j.permit.Began().Sub(worldEpoch) - skew + l.Current().TTL
		j.Unowned = !j.Waits && j.result.Source > model.SourceOwner && !p.key.mayBeUnavailable()
	}
	excused := func(want error) bool { return errors.Is(j.result.Err, want) }
	overflows := excused(ErrOverflow) || !j.bound // a client gets the result of one more attempt instead
	mayFail := excused(errGaveUp) || excused(ErrClosed) || overflows && c.has("full memory")
	if err == nil && j.Waits && !j.Granted && !mayFail {
		c.t.Errorf("a wait for %s has ended at %s with %v", key, seconds(c.now), j.result)
	}
	return j
}

// runs says that the program has not ended. A node tells its holders when it begins to leave.
func (j *job) runs() bool {
	return !j.bound || j.node.alive && j.node.e == j.engine && !j.engine.Leaving()
}

// sureFor is what Done follows. It also moves while the process is paused, as its clock does.
func (j *job) sureFor() time.Duration {
	if j.bound {
		return j.permit.SureFor()
	}
	return j.expires - j.key.limit.TTL/50 - j.node.w.now
}

// keepRenewed renews a permit as package core does, or as a client does.
func (c *client) keepRenewed(j *job) {
	ttl := j.key.limit.TTL
	for next := ttl / 3; ; {
		if c.sleep(next); j.Stopped != 0 || !j.runs() {
			return
		}
		next = ttl / 12
		c.callFor(j, func(ctx context.Context, n *simNode) {
			var left time.Duration
			var err error
			switch sent := c.now; {
			case j.Stopped != 0:
			case j.bound:
				if left, _ = j.permit.Renew(ctx, 0); left < ttl && j.Stopped == 0 {
					j.permit.Restore()
				}
			default:
				if left, err = Renew(ctx, n.handle(j.key), j.key.name, j.permit.ID(), 0); errors.Is(err, ErrPermit) {
					j.expires = 0
				} else if j.sureFor() > 0 {
					j.expires = max(j.expires, sent+left)
				}
			}
			if left >= ttl {
				next = ttl / 3
			}
		})
	}
}

// callFor calls the node of a bound permit as soon as it runs, if it ever does. A client calls any node.
func (c *client) callFor(j *job, f func(context.Context, *simNode)) {
	n := j.node
	if !j.bound {
		n = c.runningNodeFor(j.key)
	}
	for j.runs() && (n.paused || n.frozenFor() > 0) {
		c.sleep(max(n.frozenFor(), 10*ms))
	}
	if j.runs() {
		_ = c.call(n, 0, WaitCanceled, func(ctx context.Context) { f(ctx, n) }) // if the node dies, f has no result
	}
}

// checkPools applies the rules of permits, and reports the first violation of each key.
func (s *simulation) checkPools() {
	for _, p := range s.pools {
		found := s.semaphoreOf(p).Violations()
		if len(found) == 0 {
			continue
		}
		v := found[0]
		var trace strings.Builder
		for _, j := range p.jobs {
			if j == v.Job || j.From <= v.At && v.At-2*sec <= max(j.To, j.Freed) {
				trace.WriteString(j.Tag.(*job).describe(j == v.Job))
			}
		}
		s.t.Errorf("%s of %v with a TTL of %v: %v%s", p.key.name, p.key.limit, p.key.limit.TTL, v, &trace)
	}
}

func (s *simulation) semaphoreOf(p *workerPool) *checker.Semaphore {
	l := p.key.limit
	key := &checker.Semaphore{Max: int(l.Max), Jobs: p.jobs, Slack: tick + 4*s.roundTrip(), Poll: owner.MaxWaiterSleep}
	for _, f := range s.incidents {
		span := checker.Span{From: f.from, To: f.until + calm}
		if f.harm >= lossy { // an owner without the key's record waits for it
			span.To += simGrace
		}
		if s.mayLoseRecords(f) || f.harm > planned && !p.key.mayBeUnavailable() {
			key.Unsafe = append(key.Unsafe, span)
		}
		isOutage := strings.HasPrefix(f.name, "full stop") || s.size == 1 && strings.HasPrefix(f.name, "restart")
		if f.harm > planned || isOutage || s.mayLoseRecords(f) {
			key.Failures = append(key.Failures, span)
		}
		span.To += l.TTL + owner.MaxWaiterSleep + key.Slack // a permit that was lost on its way must expire
		key.Changes = append(key.Changes, span)
	}
	return key
}

// mayLoseRecords says that an incident may leave no copy of a key's record. A full node rejects backups and handoffs.
func (s *simulation) mayLoseRecords(f *incident) bool {
	return f.harm == bothLost || s.has("full memory")
}

func (j *job) describe(offending bool) string {
	mark := " "
	if offending {
		mark = ">"
	}
	return fmt.Sprintf("\n%s %-3s bound %-5v waits %-5v since %s, call %s to %s, stopped %s, freed %s: %v (%v)", mark,
		j.node.name, j.bound, j.Waits, seconds(j.Since), seconds(j.From), seconds(j.To), seconds(j.Stopped),
		seconds(j.Freed), j.result, j.result.Source)
}
