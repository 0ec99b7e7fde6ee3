package playground

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
)

// snippets define one limit in each of the ways that Jatah accepts.
type snippets struct {
	YAML string `json:"yaml"`
	Go   string `json:"go"`
	Flag string `json:"flag"`
}

func newSnippets(spec bucket.Spec) snippets {
	rate := spec.Rates[0]
	s := snippets{
		YAML: fmt.Sprintf("limits:\n  - name: api\n    rate: %s\n", rate),
		Flag: fmt.Sprintf("--limit api=%s", rate),
	}
	goFields := [][2]string{{"Name", `"api"`}, {"Rate", goRate(rate)}}
	add := func(name string, value any, inGo string) {
		s.YAML += fmt.Sprintf("    %s: %v\n", name, value)
		goFields = append(goFields, [2]string{goName(name), inGo})
		s.Flag += fmt.Sprintf(",%s=%v", name, value)
	}
	if jatah.Algorithm(spec.Algorithm) != jatah.TokenBucket {
		add("algorithm", spec.Algorithm, "jatah."+goName(spec.Algorithm))
	}
	if spec.Burst > 0 {
		add("burst", spec.Burst, strconv.FormatInt(spec.Burst, 10))
	}
	if spec.Queue > 0 {
		add("queue", spec.Queue, strconv.FormatInt(spec.Queue, 10))
	}
	if spec.BurstTime > 0 {
		add("burst_rate", spec.BurstRate, goRate(spec.BurstRate))
		add("burst_threshold", spec.BurstThreshold, goRate(spec.BurstThreshold))
		add("burst_time", spec.BurstTime, goDuration(spec.BurstTime))
	}
	s.Go = goLimit(goFields)
	return s
}

// goLimit writes a literal from names and values, aligned as gofmt does.
func goLimit(fields [][2]string) string {
	width := 0
	for _, f := range fields {
		width = max(width, len(f[0]))
	}
	var text strings.Builder
	for _, f := range fields {
		fmt.Fprintf(&text, "\t%-*s %s,\n", width+1, f[0]+":", f[1])
	}
	return "jatah.Limit{\n" + text.String() + "}"
}

// goName turns burst_rate into BurstRate.
func goName(name string) string {
	words := strings.Split(name, "_")
	for i, word := range words {
		words[i] = strings.ToUpper(word[:1]) + word[1:]
	}
	return strings.Join(words, "")
}

var goUnits = map[time.Duration]string{
	time.Hour: "Hour", time.Minute: "Minute", time.Second: "Second",
	time.Millisecond: "Millisecond", time.Microsecond: "Microsecond", time.Nanosecond: "Nanosecond",
}

func goRate(r bucket.Rate) string {
	if unit, ok := goUnits[r.Per]; ok && r.Per >= time.Second {
		return fmt.Sprintf("jatah.Per%s(%d)", unit, r.Count)
	}
	return fmt.Sprintf("jatah.Per(%d, %s)", r.Count, goDuration(r.Per))
}

// goDuration writes d in the largest unit that divides it.
func goDuration(d time.Duration) string {
	largest := time.Nanosecond
	for unit := range goUnits {
		if d%unit == 0 {
			largest = max(largest, unit)
		}
	}
	return fmt.Sprintf("%d*time.%s", int64(d/largest), goUnits[largest])
}
