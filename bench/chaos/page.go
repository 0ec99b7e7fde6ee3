package chaos

import (
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bench/report"
)

// command is how to repeat the run.
func (o Options) command() string {
	var b strings.Builder
	b.WriteString("cd bench && go run ./cmd/chaos")
	if o.Soak > 0 {
		fmt.Fprintf(&b, " -soak %v -keys %d", o.Soak, o.Keys)
	} else {
		fmt.Fprintf(&b, " -duration %v", o.Duration)
	}
	fmt.Fprintf(&b, " -seed %d -nodes %d -rate %d -quiet-period %v -longest %v", o.Seed, o.Nodes, o.Rate,
		o.Quiet, o.Longest)
	if o.Stateless > 0 {
		fmt.Fprintf(&b, " -stateless %d", o.Stateless)
	}
	if o.Faults != nil {
		fmt.Fprintf(&b, " -faults %s", strings.ReplaceAll(joined(o.Faults), ", ", ","))
	}
	if o.Race {
		b.WriteString(" -race")
	}
	return b.String()
}

// write checks the run, and writes the page and its plots. It keeps the logs too if a promise was broken.
func (r *run) write(m report.Meta) (page string, err error) {
	what := "chaos"
	if r.o.Soak > 0 {
		what = "soak"
	}
	stem := fmt.Sprintf("%s-%s-%d", m.Stem(), what, r.o.Seed)
	dir := filepath.Join(r.o.Out, stem)
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	var body strings.Builder
	if r.o.Soak > 0 {
		err = r.soakBody(&body, dir, stem)
	} else {
		err = r.body(&body, dir, stem)
	}
	if err != nil {
		return "", err
	}
	page = dir + ".md"
	f, err := os.Create(page)
	if err != nil {
		return "", err
	}
	defer f.Close()
	r.head(f, m, what)
	if _, err := f.WriteString(body.String()); err != nil {
		return "", err
	}
	if len(r.broken) > 0 || r.o.KeepLogs {
		err = r.keepLogs(filepath.Join(dir, "logs"))
	}
	return page, err
}

func (r *run) head(w io.Writer, m report.Meta, what string) {
	fmt.Fprintf(w, "# %s of %s, commit %s\n\n",
		strings.ToUpper(what[:1])+what[1:], m.Start.UTC().Format("2006-01-02 15:04 UTC"), m.Commit)
	for i, line := range r.promises() {
		r.o.Log("%s", line)
		fmt.Fprintf(w, "%d. %s\n", i+1, line)
	}
	for _, line := range r.tally.examples {
		fmt.Fprintf(w, "   - %s\n", line)
	}
	fmt.Fprintln(w)
	if len(r.broken) == 0 {
		fmt.Fprint(w, "**Every promise was kept.**\n\n")
	} else {
		fmt.Fprintf(w, "**%d promises were BROKEN:**\n\n", len(r.broken))
		for _, line := range r.broken {
			fmt.Fprintf(w, "- %s\n", line)
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintf(w, "`%s`; it took %v.\n\n", m.Command, m.Took.Round(time.Second))
	fmt.Fprintf(w,
		"- machine: %s, %d processors, memory %s\n- system: %s, %s\n- load average before and after: %s; %s\n",
		m.Processor, m.Processors, m.Memory,
		m.Kernel, m.Go, m.LoadBefore, m.LoadAfter)
	network := "a network namespace for each node; faults of the network by iptables"
	if r.c.lab == nil {
		network = "**all on the loopback interface: nothing was partitioned or lost**"
	}
	fmt.Fprintf(w, "- network: %s\n", network)
	for _, l := range r.leftOut {
		fmt.Fprintf(w, "- left out: %s\n", l)
	}
}

func (r *run) body(w *strings.Builder, dir, stem string) error {
	findings := r.check()
	held, at := r.heldAtOnce()
	wrong := r.checkErrors()
	fmt.Fprintf(w, "\n%d nodes, %d steps, %d decisions in %v.\n",
		r.o.Nodes, len(r.steps), r.load.decisions.Load(), (r.ended - r.started).Round(time.Second))
	overAdmissionTable(w, findings)
	fmt.Fprintf(w, "\nPermits: at most %d of %d were certainly held at once "+
		"(at %.1f s; outside of halves, loss and blackout), %d taken, %d denied.\n",
		held, maxPermits, at.Seconds(), r.load.held, r.load.denied)
	if r.o.Soak == 0 { // a soak has no load for the Redis port
		fmt.Fprintf(w, "\n%s\n", r.checkCounters())
	}
	useTable(w, findings)
	r.errorTable(w, wrong)
	r.latencyTable(w)
	r.stepTable(w)
	r.processTable(w)
	return r.plots(w, dir, stem)
}

func overAdmissionTable(w io.Writer, findings []finding) {
	fmt.Fprint(w, "\n## Over-admission\n\nBeyond b + r·t in the worst interval: "+
		"of the key that is requested all the time, "+
		"and of the new keys of which one is requested by all nodes as each fault begins and ends. "+
		"`beyond` is what is left when what the promise gives for events is taken away: above 1 it is broken. "+
		"Below 0: by how much it stayed below.\n\n"+
		"| limit | r, b | admitted | denied | worst | from – to | beyond | worst of a new key |\n"+
		"|---|---|---|---|---|---|---|---|\n")
	for _, f := range findings {
		flash := "–"
		if f.flashKey != "" {
			flash = fmt.Sprintf("%.1f (%s)", f.flash, f.flashKey)
		}
		fmt.Fprintf(w, "| %s | %d/s, %d | %d | %d | %.1f | %.1f – %.1f s | %.1f | %s |\n",
			f.rule.name, f.rule.rate, f.rule.burst, f.admitted, f.denied, f.raw.Tokens,
			f.raw.From.Seconds(), f.raw.To.Seconds(), f.beyond.Tokens, flash)
	}
}

func useTable(w io.Writer, findings []finding) {
	fmt.Fprint(w, "\n## Use in quiet periods\n\nOf r·t, from 3 s after each recovery until the next fault (1 s where "+
		"quiet periods are short), without those in which the machine paused a node. "+
		"Limits that spend ahead repay that first.\n\n| limit | in all | in the worst | at | decided by |\n"+
		"|---|---|---|---|---|\n")
	for _, f := range findings {
		belowLimit := f.rule.offered > 0 && f.rule.offered < 1
		withoutLoad := f.rule.offered == 0 && f.rule.name != "all-b" // take-alls of another limit load this one
		if belowLimit || withoutLoad {
			continue
		}
		fmt.Fprintf(w, "| %s | %s | %s | %.1f s | %s |\n",
			f.rule.name, percent(f.use), percent(f.worst), f.worstAt.Seconds(), counts(f.sources))
	}
}

func percent(part float64) string {
	if math.IsNaN(part) || math.IsInf(part, 0) {
		return "–"
	}
	return fmt.Sprintf("%.1f %%", 100*part)
}

func counts(of map[string]int) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(of)) {
		parts = append(parts, fmt.Sprintf("%s %d", k, of[k]))
	}
	return strings.Join(parts, ", ")
}

func (r *run) errorTable(w io.Writer, wrong []failure) {
	r.load.mu.Lock()
	defer r.load.mu.Unlock()
	fmt.Fprint(w, "\n## Requests without a decision\n\n")
	fmt.Fprintf(w, "Unavailable (503), of the load on saturated keys and permits: %d.\n\n", r.load.unavailable)
	kinds := make(map[string]int)
	lines := make(map[string]int)
	var order []string
	for _, f := range wrong {
		kinds[f.kind]++
		machine := ""
		if r.pausedAround(f) {
			machine = " (the machine had paused this node)"
		}
		line := fmt.Sprintf("%.0f s, %s: %s%s", f.at.Seconds(), nodeName(f.node), f.text, machine)
		lines[line]++
		if lines[line] == 1 {
			order = append(order, line)
		}
	}
	fmt.Fprintf(w, "At nodes that were down, paused or short of files: %s.\n\nAt all others: %s.\n\n",
		orNone(counts(r.load.errors)), orNone(counts(kinds)))
	for i, line := range order {
		if i == 20 {
			fmt.Fprintf(w, "- and %d more of other moments\n", len(order)-i)
			break
		}
		fmt.Fprintf(w, "- %d × %s\n", lines[line], line)
	}
}

func orNone(s string) string {
	if s == "" {
		return "none"
	}
	return s
}

func (r *run) latencyTable(w io.Writer) {
	r.load.mu.Lock()
	defer r.load.mu.Unlock()
	fmt.Fprint(w, "\n## Latency\n\nOf requests that were answered, as the caller sees it, over HTTP, "+
		"on this machine with all that ran beside.\n\n"+
		"| request | when | answers | p50 | p99 | p99.9 | longest |\n|---|---|---|---|---|---|---|\n")
	for i, when := range []string{"quiet", "faults"} {
		for _, what := range slices.Sorted(maps.Keys(r.load.latencies[i])) {
			h := r.load.latencies[i][what]
			fmt.Fprintf(w, "| %s | %s | %d | %s | %s | %s | %s |\n", what, when, h.Count(), short(h.Quantile(0.5)),
				short(h.Quantile(0.99)), short(h.Quantile(0.999)), short(h.Max()))
		}
	}
}

// short rounds to three digits or so.
func short(d time.Duration) string {
	switch {
	case d >= time.Second:
		return d.Round(10 * time.Millisecond).String()
	case d >= time.Millisecond:
		return d.Round(10 * time.Microsecond).String()
	}
	return d.Round(time.Microsecond).String()
}

func (r *run) stepTable(w io.Writer) {
	fmt.Fprint(w, "\n## Schedule\n\nThe same seed draws the same steps; `recovered`: "+
		"from the end of the fault until all nodes are ready, see and hear all, and owners decide.\n\n```\n")
	for _, d := range r.steps {
		fmt.Fprintf(w, "%8.1f s %-45s recovered after %s\n", d.event.from.Seconds(), d.Step, short(d.recovery))
		for _, n := range d.notes {
			fmt.Fprintf(w, "%15s%s\n", "", n)
		}
	}
	fmt.Fprint(w, "```\n")
	paused := 0
	for _, e := range r.events() {
		if e.step == 0 {
			paused += e.times
		}
	}
	fmt.Fprintf(w, "\nPauses that the machine made and nodes noticed: %d.\n", paused)
	var longest time.Duration
	over := 0
	for _, d := range r.stops {
		longest = max(longest, d)
		if d > stopPromise {
			over++
		}
	}
	fmt.Fprintf(w, "Ends after SIGTERM: %d, the longest took %s, %d took more than %v.\n",
		len(r.stops), short(longest), over, stopPromise)
	odd := r.scanLogs()
	fmt.Fprintf(w, "\nLines of level ERROR in the logs, without those about panics and races, "+
		"of which there must be none: %d kinds.\n\n", len(odd))
	for _, line := range slices.Sorted(maps.Keys(odd)) {
		fmt.Fprintf(w, "- %d × `%s`\n", odd[line], strings.ReplaceAll(line, "`", "'"))
	}
}

// processTable has the memory and more of each process that lived for a while.
func (r *run) processTable(w io.Writer) {
	fmt.Fprint(w, "\n## Processes\n\n"+
		"At the first and the last sample of each node's last process, and the most of all its processes.\n\n"+
		"| node | starts | resident | most | live heap | most | goroutines | most | files | most |\n"+
		"|---|---|---|---|---|---|---|---|---|---|\n")
	for _, n := range r.c.nodes {
		var first, last sample
		top := make(map[string]float64)
		for _, s := range r.watch.samples {
			if s.node != n.index {
				continue
			}
			if s.start != last.start || last.values == nil {
				first = s
			}
			last = s
			for k, v := range s.values {
				top[k] = max(top[k], v)
			}
		}
		if last.values == nil {
			continue
		}
		fmt.Fprintf(w, "| %s | %d |", n.name, n.started())
		for _, m := range resources {
			k := m.metric
			fmt.Fprintf(w, " %.4g → %.4g | %.4g |", first.values[k]/m.unit, last.values[k]/m.unit, top[k]/m.unit)
		}
		fmt.Fprintln(w)
	}
	fmt.Fprint(w, "\nMemory in MiB. The live heap is half of where the next collection is due.\n")
}

// timeline has a line for each fault, stall and false denial. `sort -n` puts them in order.
func (r *run) timeline() []byte {
	text := fmt.Appendf(nil, "0 s is %s\n", r.load.begin.Format(time.RFC3339Nano))
	for _, d := range r.steps {
		e := d.event
		text = fmt.Appendf(text, "%.3f s, step %v\n%.3f s, step %d is over\n",
			max(e.from, e.injected.from).Seconds(), d.Step, e.over.Seconds(), d.Number)
	}
	for _, s := range r.load.stalls {
		text = fmt.Appendf(text, "%.3f s, stall of %s\n", s.from.Seconds(), short(s.to-s.from))
	}
	for _, f := range r.tally.denials {
		text = fmt.Appendf(text, "%s: %s\n", r.describe(f), r.ruling(f))
	}
	return text
}

// keepLogs copies the logs of the nodes, and writes the timeline beside them.
func (r *run) keepLogs(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "timeline.txt"), r.timeline(), 0o644); err != nil {
		return err
	}
	for _, n := range r.c.nodes {
		text, err := os.ReadFile(n.log())
		if err != nil {
			continue
		}
		if err := os.WriteFile(filepath.Join(dir, n.name+".log"), text, 0o644); err != nil {
			return err
		}
		// An unusable state file shows a fault in the process that wrote it.
		bad, _ := filepath.Glob(filepath.Join(n.state(), "*.bad-*"))
		for _, name := range bad {
			content, err := os.ReadFile(name)
			if err != nil {
				return err
			}
			if err := os.WriteFile(filepath.Join(dir, filepath.Base(name)), content, 0o644); err != nil {
				return err
			}
		}
	}
	return nil
}
