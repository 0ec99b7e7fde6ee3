package hybrid_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/checker"
	"github.com/jatah-io/jatah/model"
)

// How fast and how accurate the cluster is during faults depends on luck, so no rule can bound it for each run.
// It has budgets instead, for the sum of the first budgetSeeds seeds. Other seeds meet only the rules.
const budgetSeeds = 80

const (
	forwardTimeout = 50 * ms
	shortDeadline  = 20 * ms // Envoy's default timeout
	// longestTake is the fourth promise. While keys move, longestTakeInChange replaces it.
	longestTake, longestTakeInChange = 300 * ms, 550 * ms
)

// measures are what users have got, in one run or in all of them.
type measures struct {
	// Plain takes under a fallback that limits: without a fault, in a single failure, and in anything worse.
	healthy, oneFailure, worse checker.Accuracy

	takes, slow int // takes for which the fourth promise holds, and those that waited for more than a timeout
	overdue     int // those that broke the promise
	calls, lone int // calls outside of incidents, and those that have timed out
}

// noteWait notes how long a take has waited, if the fourth promise holds for it. A take-all has the wait of one take
// for each of its steps.
func (s *simulation) noteWait(op *operation, waited time.Duration, keysMoved bool) {
	if op.what != "take" || s.cfg.WAN || slices.ContainsFunc(op.keys, (*simKey).mayBeUnavailable) {
		return
	}
	most, steps := longestTake, 1
	if keysMoved {
		most = longestTakeInChange
	}
	if len(op.keys) > 1 {
		steps = len(op.keys) + 1 // the last one is the rollback
	}
	if op.keys[0].limit.guarantee != nil {
		steps++
	}
	s.measures.takes++
	if waited > forwardTimeout {
		s.measures.slow++
	}
	if waited > time.Duration(steps)*most {
		s.measures.overdue++
	}
}

func (s *simulation) measure(k *simKey, h *checker.History) {
	m := &s.measures
	for _, op := range k.history {
		if s.during(planned, op.sent, op.done) == nil {
			if m.calls++; op.timedOut {
				m.lone++
			}
		}
	}
	isPlain := func(op *operation) bool { return op.what == "take" && len(op.keys) == 1 }
	hasShares := k.limit.Fallback == FallbackLocal || k.limit.Fallback == FallbackShare
	if !hasShares || h.Least == nil || k.style != "" || s.has("full memory") ||
		slices.ContainsFunc(k.history, func(op *operation) bool { return !isPlain(op) }) {
		return
	}
	// The rules let each call last longer by the skew of the clocks. The exact limiter would refill in that time, and
	// then count the right denials of a whole flood as false.
	exact := *h
	exact.Calls = nil
	for _, c := range h.Calls {
		if op, isCall := c.Tag.(*operation); isCall {
			c = new(*c)
			c.To = op.done
			exact.Calls = append(exact.Calls, c)
		}
	}
	for i, sum := range []*checker.Accuracy{&m.healthy, &m.oneFailure, &m.worse} {
		sum.Add(&exact, func(c *checker.Call) bool {
			worst := 0
			if s.during(lossy, c.From, c.To) != nil {
				worst = 2
			} else if s.during(oneFailure, c.From, c.To) != nil {
				worst = 1
			}
			return worst == i && c.Tag.(*operation).source(k) != model.SourceAllow
		})
	}
}

// budgets sums up the runs of the fixed seeds.
type budgets struct {
	mu   sync.Mutex
	runs int
	measures
}

func (b *budgets) add(s *simulation) {
	if s == nil || s.seed > budgetSeeds {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	m := &s.measures
	b.runs++
	b.healthy.Include(m.healthy)
	b.oneFailure.Include(m.oneFailure)
	b.worse.Include(m.worse)
	b.takes, b.slow, b.overdue = b.takes+m.takes, b.slow+m.slow, b.overdue+m.overdue
	b.calls, b.lone = b.calls+m.calls, b.lone+m.lone
}

// check compares the sums with their budgets, if all fixed seeds have run. Any change of the engine draws other
// events for them, so a budget is about twice the usual figure, which -v prints.
func (b *budgets) check(t *testing.T) {
	if b.runs < budgetSeeds {
		return
	}
	percent := func(part, whole int) float64 { return 100 * float64(part) / float64(whole) }
	for _, budget := range []struct {
		what      string
		got, most float64
	}{
		{"takes within the limit denied outside of faults", b.healthy.DeniedPercent(), 0.5},
		{"takes within the limit denied in one failure", b.oneFailure.DeniedPercent(), 5},
		{"takes within the limit denied in worse faults", b.worse.DeniedPercent(), 12},
		{"takes beyond the limit allowed in one failure", b.oneFailure.PassedPercent(), 5},
		{"takes beyond the limit allowed in worse faults", b.worse.PassedPercent(), 30},
		{"takes that wait for more than a timeout", percent(b.slow, b.takes), 1},
		{"takes that wait longer than promised", percent(b.overdue, b.takes), 0},
		{"calls that time out without a fault", percent(b.lone, b.calls), 0.1},
	} {
		t.Logf("%s: %.3f%%", budget.what, budget.got)
		if budget.got > budget.most {
			t.Errorf("%s: got %.3f%%, want at most %v%%", budget.what, budget.got, budget.most)
		}
	}
}
