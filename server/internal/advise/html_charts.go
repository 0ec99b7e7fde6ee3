package advise

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

// chart is one figure of the page. Text says in words what the picture shows.
type chart struct {
	Title, Text string
	Plot        plot
}

// plot is what assets/report.js draws. It holds no text of the log.
type plot struct {
	Kind  string      `json:"kind"` // "users", "denials" or "bucket"
	X     []float64   `json:"x"`    // the edges of the bars, so one more than of Y; times in Unix seconds
	Y     [][]float64 `json:"y"`    // for each series
	XUnit string      `json:"xUnit"`
	YUnit string      `json:"yUnit"`
	Marks []mark      `json:"marks"`
}

// mark is a limit, drawn as a vertical line.
type mark struct {
	Label string  `json:"label"`
	At    float64 `json:"at"`
}

// trialCharts is a trial with its charts.
type trialCharts struct {
	Trial
	Denials *chart // nil without a timeline
	Buckets []chart
}

// distributions returns the charts of the users' rates and peaks, with every limit drawn in.
func (r *Report) distributions() []chart {
	if len(r.Histogram) == 0 {
		return nil
	}
	rates := histogramPlot(r.Histogram, "requests in the busiest minute (log scale)")
	peaks := histogramPlot(r.PeakHistogram, "requests in the busiest second (log scale)")
	for i, t := range r.Trials {
		if t.PerMinute == 0 {
			continue // A log axis has no zero.
		}
		name := t.Limit
		if i == 0 {
			name = "proposal: " + name
		}
		rates.Marks = append(rates.Marks, mark{name, t.PerMinute})
		peaks.Marks = append(peaks.Marks, mark{name, float64(t.Burst)})
	}
	const text = "99%% of all users send at most %s in a %s. A line is the %s of a limit.%s"
	return []chart{
		{"Users by rate", fmt.Sprintf(text, count(r.Rates.P99, "request"), "minute", "rate",
			" The burst lets a user pass it for a short time."), rates},
		{"Users by peak", fmt.Sprintf(text, count(r.Peaks.P99, "request"), "second", "burst",
			" It is what a full bucket serves at once."), peaks},
	}
}

func histogramPlot(bins []Bin, unit string) plot {
	var edges, users []float64
	end := 1.0
	for _, b := range bins {
		edges = append(edges, float64(b.From)-0.5)
		users = append(users, float64(b.Users))
		end = float64(b.To) + 0.5
	}
	return plot{Kind: "users", X: append(edges, end), Y: [][]float64{users}, XUnit: unit, YUnit: "users (log scale)"}
}

func (r *Report) chartsOf(t Trial) trialCharts {
	c := trialCharts{Trial: t}
	if len(t.Timeline) > 0 {
		c.Denials = r.denialsChart(t.Timeline)
	}
	for _, u := range t.MostDenied {
		if len(u.Bucket) > 0 {
			c.Buckets = append(c.Buckets, bucketChart(u, t.Burst))
		}
	}
	return c
}

func (r *Report) denialsChart(slots []Slot) *chart {
	width := max(time.Second, r.To.Sub(slots[0].At))
	if len(slots) > 1 {
		width = slots[1].At.Sub(slots[0].At)
	}
	var edges, requests, denied []float64
	for _, s := range slots {
		edges = append(edges, unixSeconds(s.At))
		requests = append(requests, float64(s.Requests))
		denied = append(denied, float64(s.Denied))
	}
	edges = append(edges, unixSeconds(slots[len(slots)-1].At.Add(width)))

	text := "No request was denied at any time."
	worst := slices.MaxFunc(slots, func(a, b Slot) int { return cmp.Compare(a.Denied, b.Denied) })
	if worst.Denied > 0 {
		text = fmt.Sprintf("The bar with the most denials begins at %s UTC: %d of %s.",
			utc(worst.At), worst.Denied, count(worst.Requests, "request"))
	}
	return &chart{"Denials over time", text, plot{Kind: "denials", X: edges, Y: [][]float64{requests, denied},
		XUnit: "time (UTC)", YUnit: "requests per " + slotName(width)}}
}

func bucketChart(u User, burst int64) chart {
	width := time.Second
	if len(u.Bucket) > 1 {
		width = u.Bucket[1].At.Sub(u.Bucket[0].At)
	}
	// The chart begins before the first request, to show the fall from a full bucket.
	lead := width * time.Duration(1+len(u.Bucket)/20)
	times := []float64{unixSeconds(u.Bucket[0].At.Add(-lead))}
	tokens := []float64{float64(burst)}
	denied := []float64{0}
	for _, p := range u.Bucket {
		times = append(times, unixSeconds(p.At))
		tokens = append(tokens, math.Round(p.Tokens*100)/100)
		denied = append(denied, float64(p.Denied))
	}
	times = append(times, times[len(times)-1]+width.Seconds())
	who := "A normal user."
	if u.Kind != "" {
		who = "Stands out: " + kindWords[u.Kind] + "."
	}
	text := fmt.Sprintf("Denied %d of %s (%s). %s", u.Denied, count(u.Requests, "request"),
		share(u.Denied, u.Requests), who)
	return chart{u.Key, text, plot{Kind: "bucket", X: times, Y: [][]float64{tokens, denied},
		XUnit: "time (UTC)", YUnit: "tokens left"}}
}

func unixSeconds(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }

// slotName writes a length of time in the largest unit that divides it: "5 min" instead of "5m0s".
func slotName(d time.Duration) string {
	switch {
	case d%time.Hour == 0:
		return fmt.Sprintf("%d h", d/time.Hour)
	case d%time.Minute == 0:
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return fmt.Sprintf("%g s", d.Seconds())
}
