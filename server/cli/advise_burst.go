package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"text/tabwriter"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// printBursts prints the arithmetic of token buckets. Zero arrivals stand for requests that all come at once.
func printBursts(w io.Writer, rules []*bucket.Rule, arrivals bucket.Rate, asJSON bool) error {
	var bursts []burst
	for _, rule := range rules {
		queues := rule.Spec().Queue > 0 || rule.Spec().MaxWait > 0
		switch {
		case rule.DenyAll():
			return usagef("--limit %s denies everything, so it has no burst", rule)
		case queues, !rule.Linear():
			return usagef("--limit %s: only a token bucket with one rate has a formula; name a log to try others", rule)
		}
		bursts = append(bursts, newBurst(rule, arrivals))
	}
	if asJSON {
		return printJSON(w, bursts)
	}
	tab := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	for _, b := range bursts {
		b.print(tab)
	}
	return tab.Flush()
}

// burst is what a full token bucket does with requests that come evenly.
type burst struct {
	rule           *bucket.Rule
	rate, arrivals bucket.Rate

	lasts, recovery time.Duration // bucket.Never above 292 years
	serves          int64         // math.MaxInt64 if the burst has no end
}

func newBurst(rule *bucket.Rule, arrivals bucket.Rate) burst {
	b := burst{rule: rule, rate: rule.Spec().Rates[0], arrivals: arrivals, serves: rule.Limit()}
	b.recovery = bucket.Recovery(rule.Limit(), b.rate)
	if arrivals != (bucket.Rate{}) {
		b.lasts = bucket.BurstDuration(rule.Limit(), b.rate, arrivals)
		b.serves = bucket.BurstRequests(rule.Limit(), b.rate, arrivals)
	}
	return b
}

func (b burst) print(w io.Writer) {
	size := b.rule.Limit()
	fmt.Fprintln(w, b.rule)
	switch {
	case b.arrivals == (bucket.Rate{}):
		fmt.Fprintf(w, "  it serves\t%d at once\tadd --arrivals to see how long the burst lasts\n", b.serves)
	case b.serves == math.MaxInt64:
		fmt.Fprintf(w, "  the burst lasts\tfor ever\t%s does not empty the bucket\n", b.arrivals)
	default:
		fmt.Fprintf(w, "  the burst lasts\t%s\t%d / (%s - %s)\n", roundedTime(b.lasts), size, b.arrivals, b.rate)
		noun := "requests"
		if b.serves == 1 {
			noun = "request"
		}
		fmt.Fprintf(w, "  it serves\t%d %s\t%s * %s\n", b.serves, noun, b.arrivals, roundedTime(b.lasts))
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
