package operation

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// budgetSeeds are the first seeds, which the gate runs. Accuracy and latency during faults depend on luck, so they have
// budgets for the sum of these seeds. Other seeds meet only rules and documented bounds.
const budgetSeeds = 10

// mutantSeeds are the first seeds, among which the mutants look for a failure. Only they meet the budget of one event.
const mutantSeeds = 50

// results compares what the users of all seeds got with an exact limiter, and excuses nothing.
type results struct {
	mu     sync.Mutex
	events map[string]*outcome

	fixed      outcome // all events of the seeds that have budgets
	fixedSeeds int
	overdue    int // their requests that waited longer than the fourth promise allows
}

// outcome sums up one kind of event.
type outcome struct {
	count          int
	denied, excess [4]ratio // by column
}

type ratio struct{ part, whole float64 }

func (r ratio) exceeds(percent float64) bool { return 100*r.part > percent*r.whole }

func (r ratio) String() string {
	switch percent := 100 * r.part / r.whole; {
	case r.whole == 0:
		return "-"
	case percent == 0 || percent >= 10:
		return fmt.Sprintf("%.0f", percent)
	default:
		return fmt.Sprintf("%.2g", percent)
	}
}

func (all *results) add(s *simulation) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, p := range s.periods[1:] {
		row := p.event
		if row == "calm" || row == "an operator manages keys" { // each run ends with the latter
			row = "the seconds between events"
		}
		if all.events[row] == nil {
			all.events[row] = &outcome{}
		}
		o := all.events[row]
		o.count++
		for _, u := range s.users {
			if slices.ContainsFunc(u.history, p.has) {
				o.add(s, p, u)
				if s.seed <= budgetSeeds {
					all.fixed.add(s, p, u)
				}
			}
		}
	}
	if s.seed <= budgetSeeds {
		all.fixedSeeds++
		all.overdue += s.overdue()
	}
}

// overdue counts the requests that have waited for over 0.55 s, or 0.9 s with two keys, although they have a fallback.
func (s *simulation) overdue() (n int) {
	for _, u := range s.users {
		l := s.first[u.limit]
		for _, r := range u.history {
			longest := 550 * time.Millisecond
			if l.Parent != "" || r.bulk && l.Name == "api" {
				longest = 900 * time.Millisecond
			}
			if l.Fallback != jatah.FallbackWait && r.status != 0 && r.done-r.sent > longest {
				n++
			}
		}
	}
	return n
}

// has reports whether a request was answered in the period.
func (p *period) has(r *request) bool { return r.status != 0 && r.done >= p.from && r.done < p.to }

func (o *outcome) add(s *simulation, p *period, u *user) {
	l, column := s.first[u.limit], 0
	if l.Mode == jatah.Split || l.Fallback == jatah.FallbackWait || l.Parent != "" { // they deny for other reasons
		return
	}
	if l.Fallback == jatah.FallbackShare {
		column++
	}
	if slices.ContainsFunc(s.first.quotas(u), quota.isDaily) {
		column += 2
	}
	switch u.kind {
	case "abuser", "scraper":
		due := slices.Max(s.exactTokens(p, u))
		got := u.tokens(p.from, p.to, func(r *request) bool { return p.has(r) && r.admitted() })
		o.excess[column].part += max(0, got-due)
		o.excess[column].whole += due
	case "regular":
		withinLimit := slices.Min(s.exactTokens(p, u)) == u.tokens(p.from, p.to, p.has) // a release may have halved it
		for _, r := range u.history {
			if withinLimit && p.has(r) {
				o.denied[column].whole++
				if !r.admitted() {
					o.denied[column].part++
				}
			}
		}
	}
}

// exactTokens returns what an exact limiter would have given a user in a period, under each of its releases.
func (s *simulation) exactTokens(p *period, u *user) []float64 {
	tokens := make([]float64, len(p.releases))
	for i, release := range p.releases {
		states := map[*bucket.Meter]bucket.State{}
		for _, q := range release.quotas(u) {
			states[q.rule()] = bucket.State{}
		}
		for _, r := range u.history {
			passes, now := p.has(r) || r.done < p.from && r.admitted(), s.began.Add(r.done).UnixNano()
			for rule, state := range states {
				passes = passes && rule.Remaining(state, clock.Instant(now)) >= r.cost
			}
			if !passes {
				continue
			}
			for rule, state := range states {
				states[rule] = rule.Charge(state, clock.Instant(now), r.cost)
			}
			if p.has(r) {
				tokens[i] += float64(r.cost)
			}
		}
	}
	return tokens
}

// report prints the table of bench/results/operation.md, and checks the budgets.
func (all *results) report(t *testing.T) {
	fmt.Println("| event | times | rate, `local` | rate, `share` | daily quota, `local` | daily quota, `share` |")
	fmt.Println("|---|--:|--:|--:|--:|--:|")
	for _, event := range slices.Sorted(maps.Keys(all.events)) {
		o := all.events[event]
		fmt.Printf("| %s | %d |", event, o.count)
		for i := range o.denied {
			fmt.Printf(" %v / %v |", o.denied[i], o.excess[i])
		}
		fmt.Println()
	}
	if all.fixedSeeds < budgetSeeds {
		return
	}
	t.Logf("the first %d seeds: denied %v, excess %v", budgetSeeds, all.fixed.denied, all.fixed.excess)
	for i, budget := range []struct {
		column         string
		denied, excess float64 // percent
	}{
		{"rate, local", 1, 125}, {"rate, share", 20, 15}, {"daily quota, local", 10, 35}, {"daily quota, share", 20, 25},
	} {
		denied, excess := all.fixed.denied[i], all.fixed.excess[i]
		if denied.exceeds(budget.denied) || excess.exceeds(budget.excess) {
			t.Errorf("%s: %v%% denied and %v%% excess, want at most %+v", budget.column, denied, excess, budget)
		}
	}
	if all.overdue > 0 {
		t.Errorf("%d requests have waited longer than promised", all.overdue)
	}
}
