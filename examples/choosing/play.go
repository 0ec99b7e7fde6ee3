package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// result records how an algorithm handled a load.
type result struct {
	contender
	asked    int
	admitted []int64 // when each admitted request came, in nanoseconds, in order
	passed   []int64 // when each one went on, in order; a queue delays it
	longest  time.Duration
}

// play asks for one token at each arrival.
func play(c contender, phases []phase) (result, error) {
	a, err := bucket.Compile(c.spec)
	if err != nil {
		return result{}, fmt.Errorf("%s: %w", c.name, err)
	}
	var key bucket.State
	r := result{contender: c}
	for _, now := range arrivals(phases) {
		r.asked++
		if a.Remaining(key, now) >= 1 {
			key = a.Charge(key, now, 1)
			delay := a.Delay(key, now)
			r.admitted = append(r.admitted, now)
			r.passed = append(r.passed, now+int64(delay))
			r.longest = max(r.longest, delay)
		}
	}
	slices.Sort(r.passed)
	return r, nil
}

func playAll(cs []contender, phases []phase) ([]result, error) {
	var all []result
	for _, c := range cs {
		r, err := play(c, phases)
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// most returns how many requests passed in the busiest interval of this length.
func (r result) most(length time.Duration) int {
	most, first := 0, 0
	for i, t := range r.passed {
		for r.passed[first] <= t-int64(length) {
			first++
		}
		most = max(most, i-first+1)
	}
	return most
}

// admittedIn is how many of the requests of a phase were admitted.
func (r result) admittedIn(p phase) int { return between(r.admitted, int64(p.from), int64(p.to)) }

// between is how many of the times lie in [from, to).
func between(times []int64, from, to int64) int {
	i, _ := slices.BinarySearch(times, from)
	j, _ := slices.BinarySearch(times, to)
	return j - i
}

const busiest = 5 * time.Second // the length of the windows

// table returns the page's table in Markdown.
func table(results []result) string {
	var b strings.Builder
	b.WriteString("| algorithm | settings | of the burst | of the overload | in all | most in any 5 s | longest " +
		"wait |\n|---|---|---|---|---|---|---|\n")
	burst := load()[1]
	overload := load()[3]
	askedIn := func(p phase) int { return len(arrivals([]phase{p})) }
	for _, r := range results {
		inBurst, inOverload := r.admittedIn(burst), r.admittedIn(overload)
		fmt.Fprintf(&b, "| %s | %s | %d of %d | %d of %d | %d of %d | %d | %s |\n", r.code(), r.text,
			inBurst, askedIn(burst), inOverload, askedIn(overload),
			len(r.passed), r.asked, r.most(busiest), wait(r.longest))
	}
	return b.String()
}

// code returns the name, with its configuration words formatted as code.
func (c contender) code() string {
	if rest, ok := strings.CutPrefix(c.name, c.spec.Algorithm); ok {
		return "`" + c.spec.Algorithm + "`" + rest
	}
	return c.name
}

func wait(d time.Duration) string {
	if d == 0 {
		return "none"
	}
	return d.Round(10 * time.Millisecond).String()
}
