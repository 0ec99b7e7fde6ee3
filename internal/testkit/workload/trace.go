package workload

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// Span is the length of the slices of a trace, and so the longest time for which a workload can be measured.
const Span = 15 * time.Second

// warmUp is the time before the measurement, in which the nodes meet the owners and the keys get their earlier usage.
const warmUp = time.Second

// A trace is the requests of a service, in the order of time.
type trace []event

type event struct {
	At     time.Duration
	Client string
	Cost   int64
}

// Traces are the traffic of a website and of a language model.
type Traces struct{ web, llm trace }

// Read returns the recorded traces in a folder. bench/README.md has their sources and their format.
func Read(dir string) (Traces, error) {
	web, webErr := readTrace(filepath.Join(dir, "apache.txt"))
	llm, llmErr := readTrace(filepath.Join(dir, "llm-code.txt"))
	rng := random(1)
	for i := range web {
		web[i].At += within(rng, time.Second) // an access log has only whole seconds
	}
	return Traces{web.sorted(), llm}, errors.Join(webErr, llmErr)
}

func readTrace(file string) (all trace, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var e event
	for i, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
		var gap int64
		if _, err := fmt.Sscan(line, &gap, &e.Client, &e.Cost); err != nil || gap < 0 || e.Cost < 1 {
			return nil, fmt.Errorf("%s:%d: got %q, want a gap in milliseconds, a client and a cost", file, i+1, line)
		}
		e.At += time.Duration(gap) * time.Millisecond
		all = append(all, e)
	}
	return all, nil
}

// Generate returns invented traces with about the size, the bursts and the costs of the recorded ones.
// Like those, they are the same for every seed, so that tests can have close bounds.
func Generate() Traces {
	rng := rand.New(rand.NewPCG(1, 1))
	var web, llm trace
	for kind, visit := range []struct {
		clients, requests int
		length            time.Duration
	}{
		{1200, 1, time.Second}, {200, 3, 2 * time.Second}, {40, 8, 3 * time.Second}, {8, 25, 10 * time.Second}, // people
		{2, 400, 15 * time.Minute}, {10, 115, 15 * time.Minute}, // programs that poll
		{4, 125, 40 * time.Second}, // scanners
	} {
		for client := range visit.clients {
			begin := within(rng, 17*time.Hour)
			for range visit.requests {
				web = append(web, event{begin + within(rng, visit.length), fmt.Sprint(kind, "-", client), 1})
			}
		}
	}
	for burst := range time.Duration(40) {
		begin, length := burst*85*time.Second+within(rng, Span), 10*time.Second+within(rng, 40*time.Second)
		for range []int{60, 120, 240, 460}[burst%4] {
			llm = append(llm, event{begin + within(rng, length), "0", min(7500, 1+int64(2150*rng.ExpFloat64()))})
		}
	}
	return Traces{web.sorted(), llm.sorted()}
}

func random(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(scale.FirstSeed(), stream)) }

func within(rng *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(d)))
}

func (tr trace) sorted() trace {
	slices.SortStableFunc(tr, func(a, b event) int { return cmp.Compare(a.At, b.At) })
	return tr
}

// fold makes a busy service of a quiet one without speeding up any client. It cuts copies of the trace into slices,
// each copy at other times, and plays all slices at once with separate keys. The warm-up gives each key the usage
// that its client had when the slice began. A request takes from all the limits.
func (tr trace) fold(t *testing.T, limits []jatah.Limit, copies int) (s Script) {
	rng := random(2)
	var rules []*bucket.Meter
	for _, l := range limits {
		rules = append(rules, compile(t, l))
	}
	for n := range copies {
		buckets, seen := map[string][]bucket.State{}, map[string]bool{}
		for _, e := range tr {
			if buckets[e.Client] == nil {
				buckets[e.Client] = make([]bucket.State, len(rules))
			}
			at := e.At + Span*time.Duration(n)/time.Duration(copies)
			key, states := fmt.Sprintf("%d/%d/%s", n, at/Span, e.Client), buckets[e.Client]
			q, fits := Request{At: at % Span}, true
			for i, rule := range rules {
				used := int64(float64(rule.Limit()) - rule.Tokens(states[i], clock.Instant(at-q.At)))
				if used > 0 && !seen[key] {
					late := warmUp - within(rng, warmUp/5) // so that little of it refills
					s.WarmUp = append(s.WarmUp, Request{At: late, Parts: []Charge{{limits[i].Name, key, used}}})
				}
				fits = fits && rule.Remaining(states[i], clock.Instant(at)) >= e.Cost
				q.Parts = append(q.Parts, Charge{limits[i].Name, key, e.Cost})
			}
			if fits {
				for i, rule := range rules {
					states[i] = rule.Charge(states[i], clock.Instant(at), e.Cost)
				}
			}
			seen[key] = true
			s.Measured = append(s.Measured, q)
		}
	}
	return s
}
