package inspector

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
)

// Each member builds a health report about itself and its links. The node that was asked collects the reports, and
// reviews them together, because most faults show only in a comparison. A check is a method of review that does no I/O.
// To add a check, call it in review.findings.

// doctorTimeout bounds Doctor where its context has no deadline.
const doctorTimeout = 5 * time.Second

// Doctor implements [inspect.Node].
func (in *Inspector) Doctor(ctx context.Context) (inspect.Diagnosis, error) {
	if in.parts.Leaving.Load() {
		return inspect.Diagnosis{}, hybrid.ErrClosed
	}
	ctx, cancel := fanout.WithDefaultTimeout(ctx, doctorTimeout)
	defer cancel()
	w := review{self: in.parts.Name, expect: in.parts.Expect, specs: in.parts.Engine.Limits.Specs()}
	var wg sync.WaitGroup
	wg.Go(func() { w.reports, w.missing = in.fetchReports(ctx) })
	wg.Go(func() { w.waits = in.fetchWaits(ctx) })
	if in.parts.IsInstance { // ask now, because a silent member may use up the time
		wg.Go(func() { w.info = in.ClusterInfo(ctx) })
	}
	w.debts = in.peekDebts(ctx)
	if changes, _ := in.DescribeChanges(false); changes != "" && in.SavesNothing(ctx) {
		w.unsaved = changes
	}
	wg.Wait()
	if !in.parts.IsInstance {
		w.info = in.Info()
	}
	if in.parts.Cluster != nil && !in.parts.IsInstance {
		w.missingSeeds, w.scaledDown = in.parts.Cluster.MissingSeeds(), in.scaledDown.Load()
	}
	for _, l := range in.parts.Engine.Limits.InlineHandles() {
		w.specs = append(w.specs, l.Spec())
	}
	return inspect.Diagnosis{Node: in.parts.Name, Answered: w.names(), Missing: w.missing, Findings: w.findings()}, nil
}

// fetchReports returns the report of each member, and the sorted names of those that have sent none. Absent members are
// in neither result.
func (in *Inspector) fetchReports(ctx context.Context) (reports map[string]*healthReport, missing []string) {
	reports = map[string]*healthReport{}
	sent := time.Now()
	for _, r := range in.parts.Topics.CallAll(ctx, doctorTopic, nil) {
		if c, err := readReport(r.Body); r.Err == nil && err == nil {
			c.compareClock(sent, r.At)
			reports[r.Node] = c
		} else {
			missing = append(missing, r.Node)
		}
	}
	return reports, missing
}

// AddChecks implements [inspect.Node].
func (in *Inspector) AddChecks(checks func() []inspect.Finding) {
	in.checksMu.Lock()
	defer in.checksMu.Unlock()
	in.checks = append(in.checks, checks)
}

func (in *Inspector) runChecks() (all []inspect.Finding) {
	in.checksMu.Lock()
	checks := in.checks
	in.checksMu.Unlock()
	for _, check := range checks {
		all = append(all, check()...)
	}
	return all
}

const doctorTopic = "jatah.doctor"

// handleDoctor sends this node's health report.
func (in *Inspector) handleDoctor(ctx context.Context, _ string, _ []byte) ([]byte, error) {
	begin := time.Now()
	c, err := in.reports.Do(ctx, isRecent, doctorTimeout, in.buildReport)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	c.Wall = now.UnixNano()
	c.Took = now.Sub(begin)
	return json.Marshal(c)
}

// readReport decodes a response of handleDoctor. It ignores the fields of later versions.
func readReport(b []byte) (*healthReport, error) {
	c := new(healthReport)
	return c, json.Unmarshal(b, c)
}

// reportTTL is how long a node reuses its health report. Each one probes all links, so callers must not multiply them.
const reportTTL = time.Second

func isRecent(age time.Duration, _ bool) bool { return age < reportTTL }

// maxFindings is how many findings of one check are listed. One fault, such as a closed port, can cause a finding
// for every pair of members, and those would bury the others.
const maxFindings = 10

// ordered sorts problems before notes, and both by check. Findings beyond maxFindings are only counted.
func ordered(all []inspect.Finding) []inspect.Finding {
	slices.SortStableFunc(all, func(a, b inspect.Finding) int {
		return cmp.Or(display.TrueFirst(!a.Note, !b.Note), cmp.Compare(a.Check, b.Check))
	})
	var out []inspect.Finding
	for len(all) > 0 {
		first := all[0]
		end := slices.IndexFunc(all, func(f inspect.Finding) bool { return f.Check != first.Check || f.Note != first.Note })
		if end < 0 {
			end = len(all)
		}
		out = append(out, all[:min(end, maxFindings)]...)
		if more := end - maxFindings; more > 0 {
			out = append(out, inspect.Finding{Check: first.Check, Note: first.Note,
				Problem: fmt.Sprintf("There are %d more findings of this kind.", more),
				Advice:  "Fix these first, then run the doctor again."})
		}
		all = all[end:]
	}
	return out
}
