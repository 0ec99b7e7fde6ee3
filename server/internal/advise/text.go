package advise

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/jatah-io/jatah/internal/display"
)

// WriteText writes the report for a terminal.
func (r *Report) WriteText(w io.Writer) error {
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	r.writeLog(table)
	r.writeUsers(table)
	r.writeProposal(table)
	r.writeTrials(table)
	for _, warning := range r.Warnings {
		fmt.Fprintf(table, "\nWarning: %s\n", strings.ReplaceAll(warning, ". ", ".\n  "))
	}
	return table.Flush()
}

func (r *Report) writeLog(w io.Writer) {
	fmt.Fprint(w, count(r.Requests, "request"))
	if r.Path != "" {
		fmt.Fprintf(w, " to %s", printable(r.Path))
	}
	fmt.Fprintf(w, " of %s by %s, in %s from %s.\n", count(r.Users, "user"), printable(r.Key),
		durationText(r.To.Sub(r.From)), r.From.Format("2006-01-02 15:04 MST"))
	if r.Keyless > 0 {
		fmt.Fprintf(w, "%s had no %s, and counted by address.\n", count(r.Keyless, "request"), printable(r.Key))
	}
	if r.Summary.Unreadable > 0 {
		first := r.Summary.FirstUnreadable
		fmt.Fprintf(w, "%s could not be read. The first is %s:%d: %s\n  Reason: %s.\n",
			count(r.Summary.Unreadable, "line"), printable(first.Name), first.Line, printable(first.Text),
			printable(first.Reason))
	}
	if r.Summary.TooLate > 0 {
		fmt.Fprintf(w, "Left out as far out of order: %s. Put the oldest lines first, "+
			"and give rotated logs as arguments, not in one pipe.\n", count(r.Summary.TooLate, "line"))
	}
}

func (r *Report) writeUsers(w io.Writer) {
	fmt.Fprint(w, "\n\tmedian\t95%\t99%\t99.9%\n")
	row := func(name string, p Percentiles) {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\n", name, p.P50, p.P95, p.P99, p.P999)
	}
	row("Rate: requests in a user's busiest minute", r.Rates)
	row("Peak: requests in a user's busiest second", r.Peaks)

	if r.OutlierCount == 0 {
		fmt.Fprint(w, "\nNobody stands out.\n")
		return
	}
	fmt.Fprint(w, "\nWho stands out:\n")
	for _, o := range r.Outliers {
		fmt.Fprintf(w, "  %s\t%s\t%s\n", o.Key, count(o.Requests, "request"), o.Reason)
	}
	if more := r.OutlierCount - int64(len(r.Outliers)); more > 0 {
		fmt.Fprintf(w, "  and %d more\n", more)
	}
}

func (r *Report) writeProposal(w io.Writer) {
	p := r.Proposal
	fmt.Fprintf(w, "\nProposal: --limit %s=%s\n  %s\n", limitName(r.Path), p.Limit, p.Reason)
	fmt.Fprintf(w, "  An empty bucket is full again after %s. To try it without denying anybody:\n\n%s",
		durationText(time.Duration(p.Recovery*float64(time.Second))), p.YAML)
}

func (r *Report) writeTrials(w io.Writer) {
	for _, t := range r.Trials {
		if t.Requests == 0 {
			fmt.Fprintf(w, "\n%s would have denied nothing.\n", t.Limit)
			continue
		}
		fmt.Fprintf(w, "\n%s would have denied %s (%.2f%%) of %s, %d of them normal:\n", t.Limit,
			count(t.Requests, "request"), 100*float64(t.Requests)/float64(r.Requests), count(t.Users, "user"),
			t.NormalUsers)
		for _, u := range t.MostDenied {
			fmt.Fprintf(w, "  %s\t%d of %d\t%s\n", u.Key, u.Denied, u.Requests, kindWords[u.Kind])
		}
		if more := t.Users - int64(len(t.MostDenied)); more > 0 {
			fmt.Fprintf(w, "  and %d more\n", more)
		}
	}
}

var kindWords = map[Kind]string{
	"": "normal", Shared: "many accounts", Failing: "many failures", Steady: "steady pace", Heavy: "high rate",
}

func count(n int64, noun string) string { return display.Plural(n, noun) }

func durationText(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%.3g s", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f minutes", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0f hours", d.Hours())
	}
	return fmt.Sprintf("%.0f days", d.Hours()/24)
}

// printable escapes what a terminal would not show as it is: control characters, and bytes that are no UTF-8.
func printable(text string) string {
	quoted := strconv.Quote(text)
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}
