package advise

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html/template"
	"io"
	"math"
	"strings"
	"time"

	"github.com/jatah-io/jatah/server/internal/webui"
)

var (
	//go:embed assets/report.html
	pageTemplate string
	//go:embed assets/report.css
	pageStyle string
	//go:embed assets/report.js
	pageScript string
)

// page is what the template shows.
type page struct {
	*Report
	Distributions []chart
	Replays       []trialCharts

	Policy  string
	Style   template.CSS
	Script  template.JS
	License string
}

// WriteHTML writes the report as one page with charts. The page loads nothing.
//
// Text of the log reaches the page only through html/template, and never as a part of the script.
func (r *Report) WriteHTML(w io.Writer) error {
	t := template.Must(template.New("report").Funcs(template.FuncMap{
		"count": count, "printable": printable, "share": share, "utc": utc, "json": toJSON,
	}).Parse(pageTemplate))
	// A browser drops carriage returns before it checks a hash. A checkout on Windows may have them.
	style := strings.ReplaceAll(webui.ChartStyle+pageStyle, "\r", "")
	script := strings.ReplaceAll(webui.ChartScript+pageScript, "\r", "")
	p := page{
		Report: r, Distributions: r.distributions(), License: webui.ChartLicense,
		Style: template.CSS(style), Script: template.JS(script),
		Policy: fmt.Sprintf("default-src 'none'; script-src %s; style-src %s; base-uri 'none'; form-action 'none'",
			hashSource(script), hashSource(style)),
	}
	for _, trial := range r.Trials {
		p.Replays = append(p.Replays, r.chartsOf(trial))
	}
	return t.Execute(w, p)
}

// hashSource names one inline script or style for a Content-Security-Policy.
func hashSource(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

func toJSON(p plot) (string, error) {
	b, err := json.Marshal(p)
	return string(b), err
}

// share writes a part of a whole in percent.
func share(part, whole int64) string {
	percent := 100 * float64(part) / float64(max(1, whole))
	if part > 0 && percent < 0.01 {
		return "under 0.01%"
	}
	return fmt.Sprintf("%.3g%%", math.Round(percent*100)/100)
}

func utc(t time.Time) string { return t.UTC().Format(time.DateTime) }
