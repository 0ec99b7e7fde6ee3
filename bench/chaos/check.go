package chaos

import (
	"fmt"
	"math"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/envelope"
)

// finding is the checker's result for one limit.
type finding struct {
	rule             rule
	admitted, denied int
	raw              envelope.OverAdmission // beyond b + r·t, whatever happened
	beyond           envelope.OverAdmission // beyond that and what the events allow
	flash            float64                // the worst raw over-admission of a key that a flash met
	flashKey         string
	use, worst       float64 // of r·t in all quiet periods together, and in the worst
	worstAt          time.Duration
	sources          map[string]int
}

// tolerance is one token, for rounding at the ends of an interval.
const tolerance = 1

// events are the steps, and the pauses that the machine made.
func (r *run) events() (all []event) {
	for _, d := range r.steps {
		all = append(all, d.event)
	}
	r.watch.mu.Lock()
	defer r.watch.mu.Unlock()
	for _, p := range r.watch.paused {
		for _, d := range r.steps {
			pausedThisNode := d.event.kind == Pause && d.Nodes[0] == p.nodes[0]
			if pausedThisNode && d.event.overlaps(p.from, p.to) {
				p.times-- // the step caused this pause, and not the machine
				break
			}
		}
		if p.times > 0 {
			all = append(all, p)
		}
	}
	return all
}

// check checks all limits and records each violation.
func (r *run) check() (all []finding) {
	events := r.events()
	r.load.mu.Lock()
	flashes := slices.Clone(r.load.flashes)
	r.load.mu.Unlock()
	for _, t := range r.load.tracks {
		f := r.find(t, events)
		f.use, f.worst, f.worstAt = r.use(t)
		f.flash = math.Inf(-1)
		for _, flash := range flashes {
			if flash.rule.name != t.rule.name {
				continue
			}
			one := r.find(flash, events)
			if one.raw.Tokens > f.flash {
				f.flash = one.raw.Tokens
				f.flashKey = flash.key
			}
		}
		all = append(all, f)
		if r.checksUse() && f.rule.checked && f.use < leastUse {
			r.brokenf("limit %s: in all quiet periods together %s of r·t were used, less than %s",
				f.rule.name, percent(f.use), percent(leastUse))
		}
	}
	return all
}

// leastUse is the minimum utilization, as a fraction of r·t. It leaves a margin for noise below the guaranteed 0.99.
const leastUse = 0.95

// checksUse is false where quiet periods are too short to tell.
func (r *run) checksUse() bool { return r.o.Soak == 0 && r.o.Quiet >= 5*time.Second }

// checkErrors checks that nodes without a fault gave no errors, except while the machine stalled.
func (r *run) checkErrors() (all []failure) {
	r.load.mu.Lock()
	all = slices.Clone(r.load.wrong)
	r.load.mu.Unlock()
	broken := make(map[string]int)
	for _, f := range all {
		ofBusyMachine := f.kind == late || f.kind == unused
		if !ofBusyMachine && !r.pausedAround(f) {
			broken[f.kind]++
		}
	}
	if len(broken) > 0 {
		r.brokenf("nodes that no fault had touched made no decision: %s", counts(broken))
	}
	return all
}

// pausedAround reports whether the machine paused the node near the time of a failure.
func (r *run) pausedAround(f failure) bool {
	return r.machinePaused(f.at-2*tryTimeout, f.at+tryTimeout, f.node)
}

// find measures the over-admission of one track.
func (r *run) find(t *track, events []event) finding {
	t.mu.Lock()
	defer t.mu.Unlock()
	rate, burst := float64(t.rule.rate), float64(t.rule.burst)
	f := finding{
		rule: t.rule, admitted: len(t.admitted), denied: t.denied, sources: t.sources,
		raw:    envelope.Worst(t.admitted, rate, burst),
		beyond: envelope.Worst(t.parts.Owned, rate, burst, t.tolerances(events, r.o.Nodes)...),
	}
	who := "owners"
	if e := t.parts.BeyondShares(rate, burst, r.o.fewest()); e.Tokens > f.beyond.Tokens {
		f.beyond = e
		who = "a share"
	}
	if t.rule.fallback == "share" { // otherwise the owners have admitted everything
		rows := r.rows(total{rate, burst, t.rule.hasAllowance(), t.fallbacks}, events)
		if e := envelope.Worst(t.admitted, rate, burst, rows...); e.Tokens > f.beyond.Tokens {
			f.beyond = e
			who = "all nodes together"
		}
	}
	if f.beyond.Tokens > tolerance {
		r.tooMuch++
		r.brokenf("limit %s, key %s: %s admitted %.1f tokens too many, from %.3f s to %.3f s (%s)",
			t.rule.name, t.key, who,
			f.beyond.Tokens, f.beyond.From.Seconds(), f.beyond.To.Seconds(), r.around(f.beyond.From, f.beyond.To))
	}
	return f
}

// around names the steps that an interval meets.
func (r *run) around(from, to time.Duration) string {
	var met []string
	for _, d := range r.steps {
		if d.event.overlaps(from, to) {
			met = append(met, strings.Join(strings.Fields(d.Step.String()), " "))
		}
	}
	if len(met) == 0 {
		return "no step was on"
	}
	return "while: " + strings.Join(met, "; ")
}

// use is the part of r·t that was admitted in quiet periods: in all of them, and in the worst.
func (r *run) use(t *track) (all, worst float64, at time.Duration) {
	worst = math.Inf(1)
	var sum int
	var length time.Duration
	for _, d := range r.steps {
		// A debt is repaid out of the limit. That takes up to b/r for each event in which nodes may have made a debt.
		from := d.quiet
		if r.o.Quiet > 4*time.Second {
			from += 2 * time.Second
		}
		if d.until-from < time.Second || r.machinePaused(from, d.until) {
			continue
		}
		n := t.between(from, d.until)
		period := d.until - from
		sum += n
		length += period
		part := float64(n) / (float64(t.rule.rate) * period.Seconds())
		if part < worst {
			worst = part
			at = from
		}
	}
	if length == 0 {
		return math.NaN(), math.NaN(), 0
	}
	return float64(sum) / (float64(t.rule.rate) * length.Seconds()), worst, at
}

// machinePaused reports whether one of the nodes noticed a pause in an interval. Without nodes, any node counts.
func (r *run) machinePaused(from, to time.Duration, nodes ...int) bool {
	r.watch.mu.Lock()
	defer r.watch.mu.Unlock()
	return slices.ContainsFunc(r.watch.paused, func(p event) bool {
		entry := len(nodes) == 0 || slices.Contains(nodes, p.nodes[0])
		return entry && p.overlaps(from, to)
	})
}

// heldAtOnce checks the permits.
func (r *run) heldAtOnce() (n int, at time.Duration) {
	events := r.events()
	r.load.mu.Lock()
	held := slices.Clone(r.load.permits)
	r.load.mu.Unlock()
	n, at = mostHeld(held, func(at time.Duration) bool {
		return slices.ContainsFunc(events, func(e event) bool {
			return e.losesBackups() && e.overlaps(at, at)
		})
	})
	if n > maxPermits {
		r.brokenf("%d permits were held at once at %.3f s, and %d are promised (%s)",
			n, at.Seconds(), maxPermits, r.around(at, at))
	}
	return n, at
}

// badLine matches the log lines that fail the run. oddLine matches the lines that the page only shows.
var (
	badLine = regexp.MustCompile(
		`^panic:|state file cannot be used|^fatal error:|WARNING: DATA RACE|level=ERROR msg="?http: panic`)
	oddLine = regexp.MustCompile(`level=ERROR`)
)

// scanLogs looks for panics, races and errors in the logs of all nodes.
func (r *run) scanLogs() (odd map[string]int) {
	odd = make(map[string]int)
	for _, n := range r.c.nodes {
		text, err := os.ReadFile(n.log())
		if err != nil {
			continue // the guest may never have run
		}
		for line := range strings.Lines(string(text)) {
			line = strings.TrimSpace(line)
			if badLine.MatchString(line) {
				r.brokenf("the log of %s has %q", n.name, line)
			}
			if oddLine.MatchString(line) {
				_, message, _ := strings.Cut(line, "msg=")
				odd[fmt.Sprintf("%.160s", message)]++
			}
		}
	}
	return odd
}
