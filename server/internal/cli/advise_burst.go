package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"text/tabwriter"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/spec"
)

// printBursts prints the arithmetic of bursts. Zero arrivals stand for requests that all come at once.
func printBursts(w io.Writer, rules []*bucket.Meter, arrivals bucket.Rate, asJSON bool) error {
	var bursts []burst
	for _, rule := range rules {
		queues := rule.Spec().Queue > 0 || rule.Spec().MaxWait > 0
		switch {
		case rule.DenyAll():
			return usagef("--limit %s denies everything, so it has no burst", rule)
		case isAverage(rule):
			bursts = append(bursts, newAverageBurst(rule, arrivals))
		case queues, !rule.Linear():
			return usagef("--limit %s: only a token bucket with one rate and burst_average have a formula; "+
				"name a log to try others", rule)
		default:
			bursts = append(bursts, newBurst(rule, arrivals))
		}
	}
	if asJSON {
		return printJSON(w, bursts)
	}
	tab := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	for _, b := range bursts {
		fmt.Fprintln(tab, b.rule)
		if isAverage(b.rule) {
			b.printAverage(tab)
		} else {
			b.printBucket(tab)
		}
	}
	return tab.Flush()
}

// burst is what an unused key does with requests that come evenly.
type burst struct {
	rule           *bucket.Meter
	rate, arrivals bucket.Rate

	lasts, recovery time.Duration // bucket.Never above 292 years
	serves          int64         // math.MaxInt64 if the burst has no end
}

func newBurst(rule *bucket.Meter, arrivals bucket.Rate) burst {
	b := burst{rule: rule, rate: rule.Spec().Rates[0], arrivals: arrivals, serves: rule.Limit()}
	b.recovery = bucket.Recovery(rule.Limit(), b.rate)
	if arrivals != (bucket.Rate{}) {
		b.lasts = bucket.BurstDuration(rule.Limit(), b.rate, arrivals)
		b.serves = bucket.BurstRequests(rule.Limit(), b.rate, arrivals)
	}
	return b
}

func isAverage(rule *bucket.Meter) bool { return rule.Spec().Algorithm == spec.BurstAverage }

func newAverageBurst(rule *bucket.Meter, arrivals bucket.Rate) burst {
	b := burst{rule: rule, arrivals: arrivals, recovery: rule.Spec().BurstTime}
	b.lasts, b.serves = bucket.AverageBurst(rule.Spec(), arrivals)
	return b
}

func (b burst) printAverage(w io.Writer) {
	s := b.rule.Spec()
	if b.lasts == bucket.Never {
		fmt.Fprintf(w, "  the burst lasts\tfor ever\ta client that sends %s is never slowed down\n", b.arrivals)
	} else {
		fmt.Fprintf(w, "  the burst lasts\t%s\tuntil the average over %s reaches %s\n",
			roundedTime(b.lasts), s.BurstTime, s.BurstThreshold)
		fmt.Fprintf(w, "  it serves\t%s\tto a client that waits for its tokens, at up to %s\n", b.served(), s.BurstRate)
	}
	fmt.Fprintf(w, "  it recovers in\t%s\tuntil the average is 0 again\n", roundedTime(b.recovery))
}

func (b burst) served() string { return display.Plural(b.serves, "request") }

func (b burst) printBucket(w io.Writer) {
	size := b.rule.Limit()
	switch {
	case b.arrivals == (bucket.Rate{}):
		fmt.Fprintf(w, "  it serves\t%d at once\tadd --arrivals to see how long the burst lasts\n", b.serves)
	case b.serves == math.MaxInt64:
		fmt.Fprintf(w, "  the burst lasts\tfor ever\t%s does not empty the bucket\n", b.arrivals)
	default:
		fmt.Fprintf(w, "  the burst lasts\t%s\tuntil the first denial at %s\n", roundedTime(b.lasts), b.arrivals)
		fmt.Fprintf(w, "  it serves\t%s\t%d saved, %d refilled\n", b.served(), size, b.serves-size)
	}
	fmt.Fprintf(w, "  it recovers in\t%s\t%d / (%s)\n", roundedTime(b.recovery), size, b.rate)
}

func roundedTime(d time.Duration) string {
	switch {
	case d == bucket.Never:
		return "more than 292 years"
	case d > time.Second:
		return d.Round(time.Millisecond).String()
	case d > time.Millisecond:
		return d.Round(time.Microsecond).String()
	}
	return d.String()
}

// MarshalJSON implements json.Marshaler. A number without end is null.
func (b burst) MarshalJSON() ([]byte, error) {
	seconds := func(d time.Duration) any {
		if d == bucket.Never {
			return nil
		}
		return d.Seconds()
	}
	object := map[string]any{
		"limit":            b.rule.String(),
		"burst_duration_s": seconds(b.lasts),
		"burst_requests":   b.serves,
		"recovery_s":       seconds(b.recovery),
	}
	if b.serves == math.MaxInt64 {
		object["burst_requests"] = nil
	}
	return json.Marshal(object)
}
