package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
)

const mathHelp = `Computes bursts and waits. It needs no node.
b is the burst, r is the rate, and R is the rate of evenly arriving requests.

  --burst --rate --arrivals                   how long a full bucket serves them, T = b / (R - r),
                                              how many that are, n = b * R / (R - r)
  --burst --rate                              how long an empty bucket takes to fill, b / r
  --cost --rate [--held] [--burst]            how long a cost has to wait, (cost - held) / r
  --requests --rate [--within]                the burst that serves them all, n - r * within
  --threshold --burst-rate --burst-time       how long a burst of burst_average lasts under full load,
                                              T = threshold * burst_time / burst_rate; a limit
                                              rounds it up to slices of burst_time / 16

for example:  jatah math --burst 100 --rate 10/s --arrivals 50/s
              jatah math --requests 50 --within 1s --rate 10/s

--json prints seconds (names that end in _s) and counts; null is never, or without end.`

// mathFlags are the numbers of the command line.
type mathFlags struct {
	burst, cost, held, requests          int64
	rate, arrivals, threshold, burstRate jatah.Rate
	within, burstTime                    time.Duration

	given func(flag string) bool
}

func (m *mathFlags) register(f *pflag.FlagSet) {
	f.Int64Var(&m.burst, "burst", 0, "`tokens` of a full bucket")
	f.Var((*rateFlag)(&m.rate), "rate", "how fast it refills, such as 10/s or 100/min")
	f.Var((*rateFlag)(&m.arrivals), "arrivals", "how fast requests come")
	f.Int64Var(&m.cost, "cost", 0, "`tokens` of one request")
	f.Int64Var(&m.held, "held", 0, "`tokens` in the bucket now, 0 if not given; a negative number is debt")
	f.Int64Var(&m.requests, "requests", 0, "`count` of requests that must pass")
	f.Var((*durationFlag)(&m.within), "within", "time from the first request to the last; all at once if not given")
	f.Var((*rateFlag)(&m.threshold), "threshold", "burst_threshold of a limit")
	f.Var((*rateFlag)(&m.burstRate), "burst-rate", "burst_rate of a limit")
	f.Var((*durationFlag)(&m.burstTime), "burst-time", "burst_time of a limit, such as 16s")
	m.given = f.Changed
}

func mathCommand() *cobra.Command {
	var m mathFlags
	var asJSON bool
	cmd := &cobra.Command{
		Use:               "math",
		Short:             "compute bursts and waits",
		Long:              mathHelp,
		Args:              noArguments,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cmp.Or(m.checkComplete(), m.checkValues()); err != nil {
				return usageError{err}
			}
			if asJSON {
				return printResultsAsJSON(cmd.OutOrStdout(), m.results())
			}
			return printResults(cmd.OutOrStdout(), m.results())
		},
	}
	m.register(cmd.Flags())
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the results as JSON")
	return cmd
}

// flagNeeds lists the other flags that each flag needs.
var flagNeeds = []struct {
	flag  string
	needs []string
}{
	{"burst", []string{"rate"}},
	{"arrivals", []string{"burst", "rate"}},
	{"cost", []string{"rate"}},
	{"held", []string{"cost", "rate"}},
	{"requests", []string{"rate"}},
	{"within", []string{"requests", "rate"}},
	{"threshold", []string{"burst-rate", "burst-time"}},
	{"burst-rate", []string{"threshold", "burst-time"}},
	{"burst-time", []string{"threshold", "burst-rate"}},
}

// checkComplete refuses flags that would be ignored.
func (m *mathFlags) checkComplete() error {
	missing := func(flag string) bool { return !m.given(flag) }
	for _, x := range flagNeeds {
		if m.given(x.flag) && slices.ContainsFunc(x.needs, missing) {
			return fmt.Errorf("--%s needs --%s too", x.flag, strings.Join(x.needs, " and --"))
		}
	}
	switch {
	case slices.ContainsFunc([]string{"burst", "cost", "requests", "threshold"}, m.given):
		return nil
	case m.given("rate"):
		return errors.New("--rate alone is not enough: add --burst, --cost or --requests")
	}
	return errors.New("nothing to compute: try --burst 100 --rate 10/s --arrivals 50/s")
}

// checkValues refuses impossible numbers.
func (m *mathFlags) checkValues() error {
	switch {
	case m.given("burst") && m.burst < 1:
		return fmt.Errorf("--burst %d: a bucket holds 1 token or more", m.burst)
	case m.given("cost") && m.cost < 0:
		return fmt.Errorf("--cost %d is negative", m.cost)
	case m.given("burst") && m.held > m.burst:
		return fmt.Errorf("--held %d is more than --burst %d, which is all that a bucket can hold", m.held, m.burst)
	case m.given("requests") && m.requests < 1:
		return fmt.Errorf("--requests %d: ask for 1 or more", m.requests)
	case !m.given("threshold"):
		return nil
	case m.burstTime <= 0:
		return fmt.Errorf("--burst-time %v: the time must be above 0", m.burstTime)
	case !faster(m.burstRate, m.threshold):
		return fmt.Errorf(
			"--threshold %s is not slower than --burst-rate %s: the burst would never end, so such a limit is invalid",
			m.threshold, m.burstRate)
	case m.given("rate") && !faster(m.burstRate, m.rate):
		return fmt.Errorf(
			"--burst-rate %s is not faster than --rate %s: there would be no burst, so such a limit is invalid",
			m.burstRate, m.rate)
	}
	return nil
}

// faster says whether a > b.
func faster(a, b jatah.Rate) bool {
	speed := func(r jatah.Rate) *big.Rat { return big.NewRat(r.Count, int64(max(r.Per, 1))) }
	return speed(a).Cmp(speed(b)) > 0
}

// denies replaces a formula for the rate 0. Such a limit denies everything, even the first burst.
const denies = "a limit with a rate of 0 denies everything, whatever its burst"

// result is a duration or a count.
type result struct {
	key, name, formula string

	count   bool
	n       int64         // of a count
	d       time.Duration // of a duration
	endless string        // if set, the text to print instead of a number
}

func (m *mathFlags) results() []result {
	var found []result
	if m.given("arrivals") {
		found = append(found, m.burstResults()...)
	}
	if m.given("burst") {
		a := result{key: "recovery_s", name: "from empty to full", d: bucket.Recovery(m.burst, m.rate)}
		a.formula = fmt.Sprintf("b / r = %d / %s", m.burst, m.rate)
		if m.rate.Count == 0 {
			a.endless = "never"
			a.formula = denies
		}
		found = append(found, a)
	}
	if m.given("cost") {
		found = append(found, m.retryResult())
	}
	if m.given("requests") {
		a := result{key: "burst_needed", name: "burst needed", count: true,
			n: bucket.BurstNeeded(m.requests, m.within, m.rate)}
		a.formula = fmt.Sprintf("n - r * within = %d - %s * %v, rounded up, at least 1", m.requests, m.rate, m.within)
		if m.rate.Count == 0 {
			a.endless = "none helps"
			a.formula = denies
		}
		found = append(found, a)
	}
	if m.given("threshold") {
		a := result{key: "average_burst_s", name: "burst by average lasts",
			d: bucket.AverageBurst(m.threshold, m.burstRate, m.burstTime)}
		a.formula = fmt.Sprintf("T = threshold * burst_time / burst_rate = %s * %v / %s", m.threshold, m.burstTime,
			m.burstRate)
		found = append(found, a)
	}
	return found
}

func (m *mathFlags) burstResults() []result {
	lasts := result{key: "burst_duration_s", name: "burst lasts", d: bucket.BurstDuration(m.burst, m.rate, m.arrivals)}
	serves := result{key: "burst_requests", name: "requests in it", count: true,
		n: bucket.BurstRequests(m.burst, m.rate, m.arrivals)}
	switch {
	case m.rate.Count == 0:
		lasts.d = 0
		lasts.formula = denies
		serves.n = 0
		serves.formula = denies
		return []result{lasts, serves}
	case !faster(m.arrivals, m.rate):
		lasts.endless = "for ever"
		serves.endless = "unlimited"
		lasts.formula = fmt.Sprintf("R <= r: %s is no faster than %s", m.arrivals, m.rate)
		serves.formula = "all pass"
		return []result{lasts, serves}
	}
	lasts.formula = fmt.Sprintf("T = b / (R - r) = %d / (%s - %s)", m.burst, m.arrivals, m.rate)
	serves.formula = fmt.Sprintf("n = b * R / (R - r) = %d * %s / (%s - %s)", m.burst, m.arrivals, m.arrivals, m.rate)
	return []result{lasts, serves}
}

func (m *mathFlags) retryResult() result {
	a := result{key: "retry_after_s", name: "wait", d: bucket.RetryAfter(m.cost, m.held, m.rate)}
	a.formula = fmt.Sprintf("(cost - held) / r = (%d - %s) / %s", m.cost, bracketed(m.held), m.rate)
	switch {
	case m.given("burst") && m.cost > m.burst:
		a.endless = "never"
		a.formula = fmt.Sprintf("a cost of %d is above the burst of %d", m.cost, m.burst)
	case m.rate.Count == 0:
		a.endless = "never"
		a.formula = denies
	case m.cost <= m.held:
		a.formula = fmt.Sprintf("the bucket already holds the cost of %d", m.cost)
	}
	return a
}

// bracketed puts a negative number in brackets.
func bracketed(n int64) string {
	if n < 0 {
		return fmt.Sprintf("(%d)", n)
	}
	return fmt.Sprint(n)
}

// overflows reports whether the value is too large for its type.
func (a result) overflows() bool {
	if a.count {
		return a.n == math.MaxInt64
	}
	return a.d == jatah.Never
}

// text is the value for people.
func (a result) text() string {
	switch {
	case a.endless != "":
		return a.endless
	case a.count && a.overflows():
		return fmt.Sprintf("above %d", a.n)
	case a.count:
		return fmt.Sprint(a.n)
	case a.overflows():
		return "more than 292 years"
	case a.d >= 48*time.Hour:
		return fmt.Sprintf("%v (%.1f days)", a.d, a.d.Hours()/24)
	}
	return a.d.String()
}

// value is the value for programs.
func (a result) value() any {
	switch {
	case a.endless != "", a.overflows():
		return nil
	case a.count:
		return a.n
	}
	return a.d.Seconds()
}

func printResults(w io.Writer, found []result) error {
	tab := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	for _, a := range found {
		fmt.Fprintf(tab, "%s\t%s\t%s\n", a.name, a.text(), a.formula)
	}
	return tab.Flush()
}

func printResultsAsJSON(w io.Writer, found []result) error {
	object := make(map[string]any, len(found))
	for _, a := range found {
		object[a.key] = a.value()
	}
	return json.NewEncoder(w).Encode(object)
}
