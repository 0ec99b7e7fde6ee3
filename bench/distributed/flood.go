package distributed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bench/report"
)

const floodDoc = `Three clients request one key, far above its limit of 1000 a second with a burst of 1000.
The key is new in each round, so its bucket is full. The bound is burst + rate × time.

- "admitted/limit" is what was admitted, divided by the bound. Above 1 is too many. Below 1, tokens were left unused.
- "over-admission/burst" is the most that was admitted above the bound in any interval, in bursts.
- "offered/s" is the load that was reached. Each client has eight callers, and offers up to 10 000 requests a second.

A client of Redis is a pool of connections. A client of gubernator is a connection to one of three processes.
A client of Jatah is one of three nodes, embedded in this program or called over HTTP.

The token bucket of gubernator fills all at once when a second is over. INCR+EXPIRE starts anew in each second of the
clock. So both may admit up to one burst more, if a flood ends in a second that has just begun.`

// Flood is the suite of admissions.
func Flood() report.Suite {
	return report.Suite{Name: "flood", Doc: floodDoc, Modules: modules, Run: runFlood, Check: checkFlood}
}

// load describes the requests of a flood.
type load struct {
	clients, callers int // callers for each client
	perSecond        int // requests of each client
	length           time.Duration
}

func planFlood(o report.Options) (l load, rounds int) {
	l = load{clients: 3, callers: 8, perSecond: 10_000, length: 5 * time.Second}
	if o.Short {
		l.length = time.Second
		return l, 1
	}
	return l, max(o.Rounds, 1)
}

func runFlood(ctx context.Context, o report.Options, emit func(report.Sample)) (err error) {
	var all cleanup
	defer func() { err = errors.Join(err, all.run()) }()
	l, rounds := planFlood(o)
	ts, err := floodTargets(ctx, o, l.clients, &all)
	if err != nil {
		return err
	}
	for round := range rounds {
		o.Log("round %d of %d", round+1, rounds)
		for _, t := range report.Alternate(ts, round) {
			if err := floodOf(ctx, t, l, fmt.Sprintf("flood:%d", round), emit); err != nil {
				return err
			}
		}
	}
	return nil
}

func floodOf(ctx context.Context, t *target, l load, key string, emit func(report.Sample)) error {
	s, admissions, took, err := flood(ctx, t, l, key)
	if err != nil {
		return err
	}
	a := accountOf(tight, took, admissions)
	emit(report.Sample{
		Case: "admitted", Peer: t.name, Unit: "admitted/limit", Values: []float64{a.ratio()}, Note: t.note,
	})
	emit(report.Sample{
		Case: "worst interval", Peer: t.name, Unit: "over-admission/burst",
		Values: []float64{a.overAdmission / float64(tight.burst)},
	})
	emit(report.Sample{
		Case: "offered", Peer: t.name, Unit: "offered/s", Values: []float64{float64(s.calls) / took.Seconds()},
		Note: s.uncounted(false),
	})
	return nil
}

// flood requests one key. It returns the counts, the times of the admissions, and the duration. Admissions by a
// fallback count too.
func flood(
	ctx context.Context, t *target, l load, key string,
) (sum tally, admissions []time.Duration, took time.Duration, err error) {
	type seen struct {
		tally
		admissions []time.Duration
	}
	all := make([]seen, l.clients*l.callers)
	step := time.Second * time.Duration(l.callers) / time.Duration(l.perSecond)
	var wg sync.WaitGroup
	start := time.Now()
	for i := range all {
		wg.Go(func() {
			keys := []string{key}
			// Callers begin one after the other, so that their questions are spread.
			for next := step * time.Duration(i) / time.Duration(len(all)); ctx.Err() == nil; next += step {
				now := time.Since(start)
				if max(now, next) >= l.length {
					return
				}
				if wait := next - now; wait > 0 {
					sleep(ctx, wait)
				} else if wait < -100*time.Millisecond {
					next = now // what was not offered in time is not offered later
				}
				a, err := t.take(ctx, i%l.clients, keys)
				all[i].add(a, err)
				for range a.allowed + a.fallbackAllowed {
					all[i].admissions = append(all[i].admissions, time.Since(start))
				}
			}
		})
	}
	wg.Wait()
	took = time.Since(start)
	for _, one := range all {
		sum.merge(one.tally)
		admissions = append(admissions, one.admissions...)
	}
	if err := ctx.Err(); err != nil {
		return sum, nil, took, err
	}
	if sum.calls == sum.failed {
		return sum, nil, took, fmt.Errorf("distributed: %s answers no flood: %w", t.name, sum.err)
	}
	return sum, admissions, took, nil
}

// checkFlood fails when nodes admit more than their limit by more than the times of a busy machine explain.
func checkFlood(s report.Set) []error {
	var errs []error
	const most = 1.02
	for _, one := range s.All("flood") {
		if one.Unit != "admitted/limit" || !isOurs(one.Peer) {
			continue
		}
		got := report.Median(one.Values)
		if got > most {
			errs = append(errs, fmt.Errorf("%s admitted %.2f of its limit, more than %.2f", one.Peer, got, most))
		}
	}
	return errs
}

// floodTargets starts all peers, and adds their cleanup to all.
func floodTargets(ctx context.Context, o report.Options, clients int, all *cleanup) ([]*target, error) {
	others, err := peers(ctx, o, tight, clients, all)
	if err != nil {
		return nil, err
	}
	o.Log("starting %d embedded nodes, and as many as processes", clients)
	g, err := startNodes(ctx, o.Dir, clients, tight.flags(), all)
	if err != nil {
		return nil, err
	}
	e, err := embed(ctx, clients, nil, 0, tight)
	if err != nil {
		return nil, err
	}
	all.add(e.stop)
	ts, err := e.targets(ctx, nil, "all nodes are in this program")
	if err != nil {
		return nil, err
	}
	web, err := overHTTP(ctx, g, tight, []jatah.Mode{jatah.Auto}, []int{1})
	if err != nil {
		return nil, err
	}
	return slices.Concat(ts, web, others), nil
}
