package chaos

import (
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/jatah-io/jatah/bench/report"
)

// plots draws memory and more over time, with faults in gray.
func (r *run) plots(w io.Writer, dir, stem string) error {
	var marked []report.Span
	for _, d := range r.steps {
		marked = append(marked, report.Span{From: d.event.from.Seconds(), To: (d.event.to - time.Second).Seconds()})
	}
	fmt.Fprint(w, "\n## Over time\n\nFaults, until recovery, in gray.\n")
	for _, one := range []struct {
		file, title, unit, metric string
		per                       float64
	}{
		{"resident", "resident memory", "MiB", mResident, 1 << 20},
		{"heap", "live heap (half of where the next collection is due)", "MiB", mNextGC, 2 << 20},
		{"goroutines", "goroutines", "number", mRoutines, 1},
		{"files", "open files and connections", "number", mFiles, 1},
	} {
		var lines []report.Line
		for _, n := range r.c.nodes {
			l := report.Line{Name: n.name}
			for _, s := range r.watch.samples {
				// Without files to open a process cannot tell of itself.
				if _, told := s.values[one.metric]; told && s.node == n.index {
					l.Points = append(l.Points, report.Point{X: s.at.Seconds(), Y: s.values[one.metric] / one.per})
				}
			}
			lines = append(lines, l)
		}
		if err := r.plot(w, dir, stem, one.file, one.title, one.unit, lines, marked); err != nil {
			return err
		}
	}
	if r.o.Soak > 0 {
		return nil
	}
	var lines []report.Line
	for _, name := range []string{"hybrid-wait", "hybrid-share", "strict-wait", "split"} {
		lines = append(lines, r.rateOf(r.load.track(name)))
	}
	return r.plot(w, dir, stem, "admitted", "admitted per second", "tokens/s", lines, marked)
}

func (r *run) plot(w io.Writer, dir, stem, file, title, unit string, lines []report.Line, marked []report.Span) error {
	fmt.Fprintf(w, "\n![%s](%s/%s.svg)\n", title, stem, file)
	return report.DrawLines(filepath.Join(dir, file+".svg"), title, "s", unit, lines, marked)
}

// rateOf returns the admitted rate for each second. Long runs get longer steps, to bound the number of points.
func (r *run) rateOf(t *track) report.Line {
	t.mu.Lock()
	defer t.mu.Unlock()
	width := max(time.Second, (r.ended / 600).Round(time.Second))
	n := make([]float64, int(r.ended/width)+1)
	for _, a := range t.admitted {
		if i := int(a.Done / width); i < len(n) {
			n[i]++
		}
	}
	l := report.Line{Name: t.rule.name}
	for i, v := range n[:len(n)-1] {
		l.Points = append(l.Points, report.Point{X: float64(i) * width.Seconds(), Y: v / width.Seconds()})
	}
	return l
}
