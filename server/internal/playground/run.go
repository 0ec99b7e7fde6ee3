package playground

import (
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/web"
	"github.com/jatah-io/jatah/internal/spec"
)

// The timeline is divided into bars for the charts of requests, and into frames for the animation.
const (
	bars   = 60
	frames = 300
)

// result is what the page draws for a scenario. Times are in seconds.
type result struct {
	Length   float64  `json:"length"`
	Window   float64  `json:"window"`
	Burst    int64    `json:"burst"`
	Rate     string   `json:"rate"`
	Demand   string   `json:"demand"`
	Figures  figures  `json:"figures"`
	Frames   []frame  `json:"frames"` // of the token bucket, from 0 to Length inclusive
	Traces   []*trace `json:"traces"` // first the demand without a limit, and then each algorithm
	Snippets snippets `json:"snippets"`
}

// figures describe the token bucket. The first three are those that "jatah advise" prints.
type figures struct {
	Lasts      float64 `json:"lasts"`  // 0: the demand does not empty the bucket
	Serves     int64   `json:"serves"` // likewise
	Recovery   float64 `json:"recovery"`
	Wait       float64 `json:"wait"`        // of the first denied request; 0: none is denied
	RetryAfter int64   `json:"retry_after"` // Wait, as the header rounds it
}

// frame is the state at one instant. The counts are totals since the start.
type frame struct {
	Level   float64 `json:"level"`
	Allowed int64   `json:"allowed"`
	Denied  int64   `json:"denied"`
}

// trace is what one algorithm does with the demand.
type trace struct {
	Algorithm   string      `json:"algorithm"`
	Limit       string      `json:"limit"`
	Allowed     int64       `json:"allowed"`
	Denied      int64       `json:"denied"`
	Peak        int64       `json:"peak"`         // the most requests that pass in any span of one window
	Delay       float64     `json:"delay"`        // the longest time in a queue
	AllowedBars [bars]int64 `json:"allowed_bars"` // by the time at which they pass, which is after any delay
	DeniedBars  [bars]int64 `json:"denied_bars"`

	frames    []frame
	firstWait time.Duration
}

func (s scenario) run() (*result, error) {
	length, window := s.length(), s.window()
	arrivals := s.arrivals(length)
	r := &result{
		Length: length.Seconds(), Window: window.Seconds(), Burst: s.burst, Rate: s.rate.String(),
		Demand: s.demand.String(), Snippets: newSnippets(s.spec(s.algorithm)),
	}
	unlimited := &trace{Algorithm: "none"}
	unlimited.countPassed(arrivals, length, window)
	r.Traces = append(r.Traces, unlimited)
	for _, algorithm := range algorithms {
		rule, err := bucket.Compile(s.spec(algorithm))
		if err != nil {
			return nil, err
		}
		t := replay(rule, arrivals, length, window)
		r.Traces = append(r.Traces, t)
		if algorithm == spec.TokenBucket {
			r.Frames = t.frames
			r.Figures = s.figures(t.firstWait)
		}
	}
	return r, nil
}

func (s scenario) figures(wait time.Duration) figures {
	f := figures{
		Recovery: bucket.Recovery(s.burst, s.rate).Seconds(), Wait: wait.Seconds(), RetryAfter: web.CeilSeconds(wait),
	}
	if lasts := bucket.BurstDuration(s.burst, s.rate, s.demand); lasts != bucket.Never {
		f.Lasts = lasts.Seconds()
		f.Serves = bucket.BurstRequests(s.burst, s.rate, s.demand)
	}
	return f
}

// replay lets a rule decide the requests of one key.
func replay(rule *bucket.Meter, arrivals []batch, length, window time.Duration) *trace {
	t := &trace{Algorithm: rule.Spec().Algorithm, Limit: rule.String()}
	var state bucket.State
	var passed []batch
	decide := func(a batch) {
		for left := a.n; left > 0; left-- {
			outcome, _ := rule.Take(&state, clock.Instant(a.at), 1)
			if !outcome.OK { // The others come at the same instant, so they are denied too.
				if t.Denied == 0 {
					t.firstWait = outcome.Wait
				}
				t.Denied += left
				t.DeniedBars[a.at/(length/bars)] += left
				return
			}
			passed = append(passed, batch{a.at + outcome.Wait, 1})
			t.Delay = max(t.Delay, outcome.Wait.Seconds())
		}
	}
	for i := range time.Duration(frames + 1) {
		now := length / frames * i
		for len(arrivals) > 0 && arrivals[0].at <= now {
			decide(arrivals[0])
			arrivals = arrivals[1:]
		}
		t.frames = append(t.frames, frame{rule.Tokens(state, clock.Instant(now)), int64(len(passed)), t.Denied})
	}
	t.countPassed(passed, length, window)
	return t
}

// countPassed records the allowed requests, which are in order. Those of a queue may pass after the timeline has ended.
func (t *trace) countPassed(passed []batch, length, window time.Duration) {
	var inWindow int64
	oldest := 0
	for _, p := range passed {
		t.Allowed += p.n
		if p.at < length {
			t.AllowedBars[p.at/(length/bars)] += p.n
		}
		inWindow += p.n
		for ; passed[oldest].at <= p.at-window; oldest++ {
			inWindow -= passed[oldest].n
		}
		t.Peak = max(t.Peak, inWindow)
	}
}
