package checker

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestTheRulesOfPermits(t *testing.T) {
	const s = time.Second
	job := func(from, to, stopped time.Duration) *Job {
		return &Job{Span: Span{from, to}, Waits: true, Since: from, Granted: true, Stopped: stopped, Freed: stopped}
	}
	alarmed := job(0, 0, 9*s)
	alarmed.Alarmed = true
	for name, tc := range map[string]struct {
		jobs []*Job
		want []Rule
	}{
		"in turn":      {[]*Job{job(0, 0, 5*s), job(s, 5*s, 9*s), job(2*s, 9*s, 10*s)}, nil},
		"two holders":  {[]*Job{job(0, 0, 5*s), job(s, 4*s, 9*s)}, []Rule{Exclusion}},
		"a false loss": {[]*Job{alarmed}, []Rule{NoFalseAlarm}},
		"out of turn":  {[]*Job{job(0, 0, 5*s), job(s, 9*s, 10*s), job(2*s, 5*s, 9*s)}, []Rule{Turns}},
		"a late start": {[]*Job{job(0, 0, 5*s), job(s, 6*s, 9*s)}, []Rule{Service}},
	} {
		key := Semaphore{Max: 1, Jobs: tc.jobs, Slack: s / 10, Poll: s}
		var got []Rule
		for _, v := range key.Violations() {
			got = append(got, v.Rule)
		}
		expect.Equal(t, name, got, tc.want)

		fault := []Span{{3 * s, 7 * s}}
		key.Unsafe, key.Failures, key.Changes = fault, fault, fault
		expect.Equal(t, name+" in a fault", key.Violations(), nil)
	}
}

func TestTheRuleOfPauses(t *testing.T) {
	const s = time.Second
	for name, tc := range map[string]struct {
		call             Call
		healthy, inFault int // violations
	}{
		"by the owner":       {Call{Span: Span{3 * s, 3 * s}, FromRecord: true}, 1, 1},
		"by escrow":          {Call{Span: Span{3 * s, 3 * s}}, 1, 0},
		"by the fallback":    {Call{Span: Span{3 * s, 3 * s}, Fallback: true}, 0, 0},
		"during the call":    {Call{Span: Span{s, 3 * s}, FromRecord: true}, 0, 0},
		"booked for later":   {Call{Span: Span{3 * s, 3 * s}, FromRecord: true, Delay: 2 * s}, 0, 0},
		"after it has ended": {Call{Span: Span{5 * s, 5 * s}, FromRecord: true}, 0, 0},
	} {
		tc.call.Tokens, tc.call.Outcome = 1, Allowed
		h, pause := History{Calls: []*Call{&tc.call}}, Pause{Span{s, 2 * s}, 5 * s}
		expect.Equal(t, name, len(h.During(pause)), tc.healthy)
		h.Faults = []Fault{{Span: Span{0, s}}}
		expect.Equal(t, name+" after a fault", len(h.During(pause)), tc.inFault)
	}
}
