package browser

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/sitelog"
	"github.com/jatah-io/jatah/server/internal/advise"
	"github.com/jatah-io/jatah/server/internal/advise/accesslog"
)

// openReport opens the report on a log from a file, as a person does. It tries one limit beside the proposal.
func openReport(t *testing.T, log, key, limit string, width int64, scheme string) (*tab, *advise.Report) {
	t.Helper()
	rule, err := bucket.Parse(limit)
	if err != nil {
		t.Fatal(err)
	}
	report, err := advise.Run([]accesslog.Source{{Name: "access.log", Reader: strings.NewReader(log)}},
		advise.Options{Key: key, Limits: []*bucket.Meter{rule}})
	if err != nil {
		t.Fatal(err)
	}
	var page bytes.Buffer
	if err := report.WriteHTML(&page); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "report.html")
	if err := os.WriteFile(file, page.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return open(t, &servedCluster{url: "file://" + file}, width, scheme), report
}

// paints is an expression: whether a chart has a pixel near the colour of a variable of the style sheet.
const paints = `((box, name) => {
	const canvas = box.querySelector("canvas");
	if (!canvas) return false;
	const hex = getComputedStyle(box).getPropertyValue(name).trim();
	const want = [1, 3, 5].map(i => parseInt(hex.slice(i, i + 2), 16));
	const data = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height).data;
	for (let i = 0; i < data.length; i += 4) {
		if (want.every((v, c) => Math.abs(data[i + c] - v) < 8)) return true;
	}
	return false;
})`

// drawn checks that the page has every chart of the report, and that each shows its data.
func (x *tab) drawn(report *advise.Report) {
	x.Helper()
	// Both distributions have the proposal drawn in.
	showsDenials := []bool{true, true}
	for _, trial := range report.Trials {
		showsDenials = append(showsDenials, trial.Requests > 0)
		for range trial.MostDenied {
			showsDenials = append(showsDenials, true)
		}
	}
	x.until(fmt.Sprintf(`document.querySelectorAll(".chart[aria-label] canvas").length === %d`, len(showsDenials)))
	for i, want := range showsDenials {
		box := fmt.Sprintf(`document.querySelectorAll(".chart")[%d]`, i)
		x.until(fmt.Sprintf(`%[1]s(%[2]s, "--allowed") && %[1]s(%[2]s, "--denied") === %[3]t`, paints, box, want))
	}
	x.fits()
}

// reportPicture writes a screenshot into the folder that JATAH_REPORT_PICTURES names, if any.
func (x *tab) reportPicture(name string) {
	x.Helper()
	folder := os.Getenv("JATAH_REPORT_PICTURES")
	if folder == "" {
		return
	}
	x.size(js[int64](x, "innerWidth"), js[int64](x, "document.documentElement.scrollHeight"))
	b, err := chromedp.Run(x.ctx, chromedp.CaptureScreenshot())
	if err != nil {
		x.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(folder, name+".png"), b, 0o644); err != nil {
		x.Fatal(err)
	}
}

// requests returns JSON lines of Caddy: n requests of one account, one in each step.
func requests(account string, start time.Time, n int, step time.Duration) string {
	const line = `{"ts":%.3f,"size":0,"user_id":%s,"status":200,` +
		`"request":{"remote_ip":"203.0.113.9","method":"GET","uri":"/"}}`
	var log strings.Builder
	for i := range n {
		at := start.Add(time.Duration(i) * step)
		fmt.Fprintf(&log, line+"\n", float64(at.UnixMilli())/1000, quoted(account))
	}
	return log.String()
}

func TestReport(t *testing.T) {
	var log strings.Builder
	if _, err := sitelog.Write(&log, sitelog.Options{Seed: 1, People: 400}); err != nil {
		t.Fatal(err)
	}
	x, report := openReport(t, log.String(), advise.ByAddress, "20/min,burst=10", 1100, "light")
	x.says(".proposal", report.Proposal.Limit)
	x.says("#proposal", report.Proposal.Reason)
	x.says(".warnings", sitelog.OfficeAddress)
	x.says("#trial-0 figcaption", sitelog.RobotAddress)
	x.drawn(report)
	x.reportPicture("light")

	x.size(360, 900)
	dark := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: "dark"}}
	for _, media := range []string{"screen", "print"} {
		if _, err := chromedp.Call(x.ctx, emulation.SetEmulatedMedia,
			emulation.SetEmulatedMediaParams{Media: media, Features: dark}); err != nil {
			t.Fatal(err)
		}
		scheme := map[string]string{"screen": "dark", "print": "light"}[media]
		x.until(`getComputedStyle(document.documentElement).colorScheme === ` + quoted(scheme))
		x.until(`[...document.querySelectorAll(".chart")].every(e => e.firstChild.offsetWidth === e.clientWidth)`)
		x.drawn(report)
		x.reportPicture("phone-" + media)
	}
	x.clean("willReadFrequently") // The test reads the pixels. An attempt to load anything would be an error here.
}

func TestReportOfShortAndLongLogs(t *testing.T) {
	var days string
	for day := range 90 {
		days += requests("ann", sitelog.Start.AddDate(0, 0, day), 1+day%9, time.Second)
	}
	for name, log := range map[string]string{
		"one-request": requests("ann", sitelog.Start, 1, 0),
		"ten-seconds": requests("ann", sitelog.Start, 40, 250*time.Millisecond),
		"ninety-days": days,
	} {
		t.Run(name, func(t *testing.T) {
			x, report := openReport(t, log, advise.ByAccount, "6/min,burst=5", 900, "dark")
			x.drawn(report)
			x.reportPicture(name)
			x.clean("willReadFrequently")
		})
	}
}

func TestReportOfAHostileLog(t *testing.T) {
	const evil = `"'></script><img src=x onerror=hurt=1><script>hurt=1</script>`
	log := requests(evil+strings.Repeat("W", 300), sitelog.Start, 40, time.Second)
	x, report := openReport(t, log, advise.ByAccount, "6/min,burst=5", 360, "light")
	x.says("figcaption", evil)
	x.drawn(report)
	if js[bool](x, `Boolean(window.hurt) || document.querySelector("main img, main script") !== null`) {
		t.Error("markup in a key became a part of the page")
	}
	x.clean("willReadFrequently")

	// Markup that did get into the page could neither run nor load.
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the page loaded %s", r.URL)
	}))
	defer server.Close()
	js[bool](x, `window.blocked = new Set();
		document.addEventListener("securitypolicyviolation", e => blocked.add(e.effectiveDirective));
		document.body.insertAdjacentHTML("beforeend", '<img src="`+server.URL+`" onerror="hurt=1">'); true`)
	x.until(`blocked.has("img-src") && blocked.has("script-src-attr") && !window.hurt`)
}
