package local

import (
	"context"
	"fmt"
	"time"

	"github.com/jatah-io/jatah/bench/report"
)

// modules are those of the peers.
func modules() []string {
	return []string{"github.com/go-chi/httprate", "github.com/gubernator-io/gubernator/v2",
		"github.com/sethvargo/go-limiter", "github.com/throttled/throttled/v2",
		"github.com/ulule/limiter/v3", "go.uber.org/ratelimit", "golang.org/x/time"}
}

const takeDoc = `Each peer decides about one token of one key, in one process. All keys are known before.
A bucket has a burst of 100, and refills a token each nanosecond. The other libraries' windows last an hour,
and have the tokens of that hour. So no peer denies. A single denial fails the run, except in the case denied.

- hot1 is one key. keys10k to keys100k and uniform1M are that many keys, used evenly.
- new is the first request of each of a million keys. It includes building the key.
- denied is one key without tokens.
- seq is one goroutine. par is two at once, and the time is for both together.
- ns/op is time on the clock. cpu ns/op and allocs/op include the peer's work in the background.

All times include drawing the key from a list, and a call through a function value.`

// Suite is the suite local.
func Suite() report.Suite {
	return report.Suite{
		Name: "local", Doc: takeDoc, Modules: modules(), Run: runTake, Check: checkTake,
		Summary: report.Summary{
			Conditions: "Nanoseconds per decision, with a burst of 100.",
			Columns: []report.Column{
				{Label: "1 key", Case: "hot1/seq", Unit: "ns/op"},
				{Label: "1 key, 2 goroutines", Case: "hot1/par", Unit: "ns/op"},
				{Label: "10 000 keys", Case: "keys10k/seq", Unit: "ns/op"},
				{Label: "20 000 keys", Case: "keys20k/seq", Unit: "ns/op"},
				{Label: "40 000 keys", Case: "keys40k/seq", Unit: "ns/op"},
				{Label: "100 000 keys", Case: "keys100k/seq", Unit: "ns/op"},
				{Label: "a million keys", Case: "uniform1M/seq", Unit: "ns/op"},
				{Label: "a new key", Case: "new/seq", Unit: "ns/op"},
				{Label: "a denial", Case: "denied/seq", Unit: "ns/op"},
			},
		},
	}
}

// workload is the keys and the limit of a case.
type workload struct {
	name  string
	keys  int
	limit quota
}

const mostKeys = 1_000_000

func runTake(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	loads := []workload{
		{"hot1", 1, ample}, {"denied", 1, spent}, {"keys10k", 10_000, ample},
		{"keys20k", 20_000, ample}, {"keys40k", 40_000, ample},
		{"keys100k", 100_000, ample}, {"uniform1M", mostKeys, ample},
	}
	length := 300 * time.Millisecond
	if o.Short {
		loads, length = loads[:3], 100*time.Millisecond // so that each turn of a node has one tick in it
	}
	for _, w := range loads {
		drawn := draw(w.keys)
		for round := range o.Rounds {
			for _, p := range peersOf(o) {
				if w.limit == spent && p.blocks {
					continue
				}
				if err := w.measure(ctx, p, drawn, length, emit); err != nil {
					return fmt.Errorf("%s, %s: %w", p.name, w.name, err)
				}
			}
			o.Log("local: %s: round %d of %d", w.name, round+1, o.Rounds)
		}
	}
	return nil
}

// measure gives one peer a turn with one goroutine, and a turn with two.
func (w workload) measure(ctx context.Context, p peer, d *draws, length time.Duration, emit func(report.Sample)) error {
	figure := func(name, unit string, value float64) {
		emit(report.Sample{Case: name, Peer: p.name, Unit: unit, Value: value, Note: p.note})
	}
	quietHeap()
	start := time.Now()
	s, err := p.known(ctx, w.limit, w.keys)
	if err != nil {
		return err
	}
	defer s.close()
	if w.keys == mostKeys {
		figure("new/seq", "ns/op", float64(time.Since(start))/mostKeys)
	}
	if err := s.warm(ctx, d); err != nil {
		return err
	}
	for i, name := range []string{w.name + "/seq", w.name + "/par"} {
		quietHeap()
		got, err := s.turn(d, i+1, length)
		if err == nil {
			err = got.expect(w.limit)
		}
		if err != nil {
			return err
		}
		figure(name, "ns/op", got.per(got.clock))
		figure(name, "cpu ns/op", got.per(got.cpu))
		figure(name, "allocs/op", float64(got.mallocs)/float64(got.ops))
	}
	return nil
}
