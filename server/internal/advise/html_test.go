package advise

import (
	"html"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/server/internal/webui"
)

// reportWith returns a report in which every text is the given one.
func reportWith(text string) *Report {
	at := time.Date(2026, 3, 1, 9, 0, 0, 0, time.UTC)
	bins := []Bin{{From: 1, To: 9, Users: 1}}
	return &Report{
		Key: text, Path: text, From: at, To: at, Requests: 9, Users: 1, Histogram: bins, PeakHistogram: bins,
		Outliers: []Outlier{{Key: text, Reason: text}},
		Proposal: Proposal{Limit: text, Reason: text},
		Warnings: []string{text},
		Trials: []Trial{{
			Limit: text, PerMinute: 5, Burst: 5, Requests: 4, Users: 1,
			Timeline:   []Slot{{At: at, Requests: 9, Denied: 4}},
			MostDenied: []User{{Key: text, Requests: 9, Denied: 4, Bucket: []Point{{At: at, Denied: 4}}}},
		}},
	}
}

func pageOf(t *testing.T, r *Report) string {
	t.Helper()
	var b strings.Builder
	if err := r.WriteHTML(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// Text can add an element or an attribute only with one of these characters.
func TestHTMLEscapesEveryText(t *testing.T) {
	const hostile = `"'></script></style><!--<img src=x onerror=alert(1)>`
	plain := pageOf(t, reportWith("plain"))
	got := pageOf(t, reportWith(hostile))
	for _, c := range []string{"<", ">", `"`, "'"} {
		if strings.Count(got, c) != strings.Count(plain, c) {
			t.Errorf("the page has %d of %s, and %d with plain text", strings.Count(got, c), c, strings.Count(plain, c))
		}
	}
	if !strings.Contains(html.UnescapeString(got), hostile) {
		t.Error("the page does not show the text")
	}
}

func TestHTMLAllowsOnlyItsOwnScriptAndStyle(t *testing.T) {
	got := pageOf(t, reportWith("plain"))
	readable := html.UnescapeString(got)
	for _, tag := range []string{"script", "style"} {
		found := regexp.MustCompile("(?s)<"+tag+">(.*?)</"+tag+">").FindAllStringSubmatch(got, -1)
		if len(found) != 1 {
			t.Fatalf("the page has %d of <%s>", len(found), tag)
		}
		if want := tag + "-src " + hashSource(found[0][1]) + ";"; !strings.Contains(readable, want) {
			t.Errorf("the policy lacks %s", want)
		}
	}
	for _, want := range []string{"default-src 'none'", webui.ChartLicense} {
		if !strings.Contains(readable, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestHTMLOfAnEmptyReport(t *testing.T) {
	for _, r := range []*Report{{}, {Trials: []Trial{{Limit: "1/s"}}}} {
		text, _, _ := strings.Cut(pageOf(t, r), "<script>")
		if strings.Contains(text, "<figure>") || strings.Contains(text, "NaN") {
			t.Errorf("the page has a chart or a number without data:\n%s", text)
		}
	}
}
