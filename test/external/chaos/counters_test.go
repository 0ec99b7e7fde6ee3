package main

import (
	"testing"
	"time"
)

func TestCounterChecker(t *testing.T) {
	const failed = -1
	// Call i takes 10 ms from i·100 ms on. The fault begins at 450 ms, so the backup has the first three calls.
	for _, c := range []struct {
		name    string
		step    Step
		replies []int64 // from the sixth call on
		kept    bool
	}{
		{"calm", Step{}, []int64{6, 7}, true},
		{"a loss without a fault", Step{}, []int64{5}, false},
		{"twice without a fault", Step{}, []int64{7}, false},
		{"a restart loses", Step{Kind: Rolling}, []int64{5}, false},
		{"a failed call counts", Step{Kind: Rolling}, []int64{failed, 6, 8}, true},
		{"a failed call counts three times", Step{Kind: Rolling}, []int64{failed, 8, 10}, false},
		{"a failed call is refunded", Step{Kind: Rolling}, []int64{failed, 7, 7}, true},
		{"a failed call is refunded twice", Step{Kind: Rolling}, []int64{failed, 7, 7, 7}, false},
		{"a crash loses a tick", Step{Kind: Kill}, []int64{4, 5}, true},
		{"a crash of instances loses a tick", Step{Kind: Preempt}, []int64{4, 5}, false},
		{"a crash loses more", Step{Kind: Kill}, []int64{3}, false},
		{"twice in a crash", Step{Kind: Kill}, []int64{7}, true},
		{"three times in a crash", Step{Kind: Kill}, []int64{8}, false},
		{"a lost owner comes back", Step{Kind: Isolate}, []int64{4, 5, 8}, true},
		{"a lost owner comes back twice", Step{Kind: Isolate}, []int64{4, 7, 10}, false},
		{"all crash", Step{Kind: Blackout}, []int64{1}, true},
		{"all stop and lose", Step{Kind: Blackout, Orderly: true}, []int64{5}, false},
	} {
		r := &run{load: newLoad(nil, nil), watch: &watch{}}
		if c.step.Kind != "" {
			c.step.Number = 1
			e := event{from: 450 * time.Millisecond, to: time.Second, kind: c.step.Kind, step: 1}
			r.steps = []done{{Step: c.step, event: e}}
		}
		var key counter
		for i, reply := range append([]int64{1, 2, 3, 4, 5}, c.replies...) {
			sent := time.Duration(i) * 100 * time.Millisecond
			key.calls = append(key.calls, increment{span{sent, sent + 10*time.Millisecond}, reply, reply == failed})
		}
		var v counterVerdict
		v.check(&key, r.counterRules())
		if kept := len(v.broken) == 0; kept != c.kept {
			t.Errorf("%s: got %q, want kept: %v", c.name, v.broken, c.kept)
		}
	}
}
