package report

import (
	"strings"
	"testing"
)

func TestSummarySaysWhereAPeerIsBetter(t *testing.T) {
	var samples []Sample
	for peer, value := range map[string]float64{"ours": 20, "low": 10, "same": 20, "high": 60, "unlisted": 1} {
		samples = append(samples, Sample{Suite: "s", Case: "c", Peer: peer, Values: []float64{value}})
	}
	var got strings.Builder
	Summary{
		Title: "Title", Conditions: "Conditions.",
		Ours: []string{"ours"}, Others: []string{"low", "same", "high", "absent"},
		Columns: []Column{{Label: "time", Case: "c"}, {Label: "rate", Case: "c", MoreIsBetter: true}, {Label: "none"}},
	}.write(&got, Collect(samples), "s")
	const want = `
## Title

Conditions.

| | time | rate | none |
|---|--:|--:|--:|
| ours | 20 | 20 | – |
| low | 10 | 10 | – |
| same | 20 | 20 | – |
| high | 60 | 60 | – |

Better than **ours**:

- time: low 2×
- rate: high 3×
`
	if got.String() != want {
		t.Errorf("got:%s\nwant:%s", got.String(), want)
	}
}
