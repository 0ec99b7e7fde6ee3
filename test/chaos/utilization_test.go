package main

import (
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/test/kit/expect"
)

// In a run of 10 s, a limit admits its rate, except during a gap. A step lasts from second 4 to second 5.
func TestUtilization(t *testing.T) {
	step, later := span{4000 * ms, 5000 * ms}, span{7000 * ms, 8000 * ms}
	var short []span
	for at := later.from; at < later.to; at += 30 * ms {
		short = append(short, span{at, at + 30*ms})
	}
	for _, c := range []struct {
		name   string
		kind   Kind
		gap    span
		stalls []span
		broken bool
	}{
		{"no gap", Rolling, span{}, nil, false},
		{"in a rolling restart", Rolling, step, nil, true},
		{"in a crash", Kill, step, nil, false},
		{"after a crash", Kill, later, nil, true},
		{"in a long stall", Kill, later, []span{later}, false},
		{"in short stalls", Kill, later, short, true},
		{"nothing was measured", Kill, span{}, []span{{0, time.Minute}}, true},
	} {
		r, key := runWith(c.stalls), newTrack(rule{rate: 40, checked: true}, "k")
		r.load.tracks, r.ended = []*track{key}, 10*time.Second
		r.steps = []done{{event: event{kind: c.kind, from: step.from}, quiet: step.to}}
		for at := ms; at < r.ended; at += 25 * ms {
			key.add(new(node), at, at, client.Decision{OK: !c.gap.meets(at, at)})
		}
		expect.Equal(t, c.name+": broken", strings.Contains(r.checkUtilization(), "BROKEN"), c.broken)
	}
}
