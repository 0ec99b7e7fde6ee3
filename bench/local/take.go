package local

import (
	"context"
	"fmt"
	"time"

	"github.com/jatah-io/jatah/bench/report"
)

// Suites are the suites of this package.
func Suites() []report.Suite {
	return []report.Suite{takeSuite(), keysSuite(), memorySuite(), escrowSuite(), latencySuite()}
}

// modules are those of the peers.
func modules() []string {
	return []string{"github.com/go-chi/httprate", "github.com/gubernator-io/gubernator/v2",
		"github.com/sethvargo/go-limiter", "github.com/throttled/throttled/v2",
		"github.com/ulule/limiter/v3", "go.uber.org/ratelimit", "golang.org/x/time"}
}

const takeDoc = `Each peer decides about one token of one key, in one process. All keys are known before.
A bucket has a burst of 100, and refills a token each nanosecond. The other libraries' windows last an hour,
and have the tokens of that hour. So no peer denies. A single denial fails the run, except in the case denied.

- hot1 is one key. keys1k, keys10k, keys100k and uniform1M are that many keys, used evenly.
- new is the first request of each of a million keys. It includes building the key.
- zipf1M is a million keys that are used by Zipf's law with exponent 1.1. denied is one key without tokens.
- seq is one goroutine. par is two at once, and the time is for both together.
- ns/op is time on the clock. cpu ns/op and allocs/op include the peer's work in the background.
- The gain of two goroutines is the time of seq divided by that of par.

All times include drawing the key from a list, and a call through a function value.`

func takeSuite() report.Suite {
	return report.Suite{
		Name: "local", Doc: takeDoc, Baseline: baseline, Modules: modules(), Run: runTake, Check: checkTake,
		Summary: report.Summary{
			Title: "One process",
			Conditions: "Nanoseconds for a decision with `jatah.Config{}` and a burst of 100, " +
				"beside other libraries.\n" +
				"One goroutine takes, unless the table says otherwise.",
			Ours: []string{baseline, fixedWindow, slidingWindow}, Others: rivals(),
			Columns: []report.Column{
				{Label: "1 key", Case: "hot1/seq", Unit: "ns/op"},
				{Label: "1 key, 2 goroutines", Case: "hot1/par", Unit: "ns/op"},
				{Label: "1000 keys", Case: "keys1k/seq", Unit: "ns/op"},
				{Label: "10 000 keys", Case: "keys10k/seq", Unit: "ns/op"},
				{Label: "10 000 keys, 2 goroutines", Case: "keys10k/par", Unit: "ns/op"},
				{Label: "100 000 keys", Case: "keys100k/seq", Unit: "ns/op"},
				{Label: "a million keys", Case: "uniform1M/seq", Unit: "ns/op"},
				{Label: "a new key", Case: "new/seq", Unit: "ns/op"},
				{Label: "a denial", Case: "denied/seq", Unit: "ns/op"},
			},
		},
	}
}

// group is cases for which a peer is opened once in a round.
type group struct {
	keys  int
	limit quota
	cases []takeCase
}

type takeCase struct {
	name   string
	spread spread
}

const mostKeys = 1_000_000

func groups(short bool) []group {
	hot := group{1, ample, []takeCase{{"hot1", uniform}}}
	few := group{1000, ample, []takeCase{{"keys1k", uniform}}}
	some := group{10_000, ample, []takeCase{{"keys10k", uniform}}}
	more := group{100_000, ample, []takeCase{{"keys100k", uniform}}}
	many := group{mostKeys, ample, []takeCase{{"zipf1M", zipf}, {"uniform1M", uniform}}}
	denied := group{1, spent, []takeCase{{"denied", uniform}}}
	if short {
		return []group{hot, some, denied}
	}
	return []group{hot, few, some, more, many, denied}
}

// turnLength is how long a peer has its turn in a case.
func turnLength(short bool) time.Duration {
	if short {
		return 100 * time.Millisecond // so that each turn of a node has one tick in it
	}
	return 300 * time.Millisecond
}

func runTake(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	for _, g := range groups(o.Short) {
		drawn := make(map[spread]*draws)
		for _, c := range g.cases {
			drawn[c.spread] = draw(g.keys, c.spread)
		}
		for round := range o.Rounds {
			for _, p := range peersOf(o) {
				if g.limit == spent && p.blocks {
					continue
				}
				if err := g.measure(ctx, p, drawn, turnLength(o.Short), emit); err != nil {
					return fmt.Errorf("%s, %d keys: %w", p.name, g.keys, err)
				}
			}
			o.Log("local: %s: round %d of %d", g.cases[0].name, round+1, o.Rounds)
		}
	}
	return nil
}

// measure gives one peer its turn in all cases of the group.
func (g group) measure(
	ctx context.Context, p peer, drawn map[spread]*draws, length time.Duration, emit func(report.Sample),
) error {
	quietHeap()
	start := time.Now()
	s, err := p.known(ctx, g.limit, g.keys)
	if err != nil {
		return err
	}
	defer s.close()
	if g.keys == mostKeys {
		perKey := float64(time.Since(start)) / mostKeys
		emit(report.Sample{Case: "new/seq", Peer: p.name, Unit: "ns/op", Values: []float64{perKey}})
	}
	for _, c := range g.cases {
		if err := s.warm(ctx, drawn[c.spread]); err != nil {
			return err
		}
		var alone float64
		for _, how := range ways() {
			quietHeap()
			got, err := s.turn(drawn[c.spread], how.goroutines, length)
			if err == nil {
				err = got.expect(g.limit)
			}
			if err != nil {
				return err
			}
			got.emit(report.Sample{Case: c.name + "/" + how.name, Peer: p.name, Note: p.note}, s, emit)
			if how.goroutines == 1 {
				alone = got.per(got.clock)
				continue
			}
			emit(report.Sample{
				Case: c.name, Peer: p.name, Unit: "gain of two goroutines",
				Values: []float64{alone / got.per(got.clock)},
			})
		}
	}
	return nil
}

// way is the number of concurrent callers.
type way struct {
	name       string
	goroutines int
}

func ways() []way { return []way{{"seq", 1}, {"par", 2}} }

// emit reports the cost of one turn in several units. The given sample is the template for each.
func (c cost) emit(as report.Sample, s *subject, emit func(report.Sample)) {
	figure := func(unit string, value float64, plain bool) {
		as.Unit = unit
		as.Values = []float64{value}
		as.Plain = plain
		emit(as)
	}
	figure("ns/op", c.per(c.clock), false)
	figure("cpu ns/op", c.per(c.cpu), false)
	figure("allocs/op", float64(c.mallocs)/float64(c.ops), true)
	if s.notLocal != nil {
		figure("decided in memory/op", c.inMemory(), true)
	}
}
