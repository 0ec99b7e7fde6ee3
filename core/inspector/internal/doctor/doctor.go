// Package doctor diagnoses problems in a cluster, such as a blocked port or clock skew, and gives advice.
//
// Each member builds a health report about itself and its links. The node that was asked collects the reports, and
// reviews them together, because most faults show only in a comparison. A check is a method of review that does no I/O.
// To add a check, call it in review.findings.
package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/core/fanout"
	"github.com/jatah-io/jatah/core/inspector/display"
	"github.com/jatah-io/jatah/core/inspector/internal/events"
	"github.com/jatah-io/jatah/core/inspector/internal/members"
	"github.com/jatah-io/jatah/core/inspector/overrides"
	"github.com/jatah-io/jatah/core/inspector/stats"
	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/chans"
)

// doctorTimeout bounds Doctor where its context has no deadline.
const doctorTimeout = 5 * time.Second

// Checker checks the health of a node and its cluster. It is safe for concurrent use.
type Checker struct {
	parts     *parts.Parts
	members   *members.Directory
	stats     *stats.Collector
	events    *events.Recorder
	overrides *overrides.Lister

	reports   reportCache
	scaleDown scaleDown

	checksMu sync.Mutex
	checks   []func() []inspect.Finding // from AddChecks
}

// New creates the checker of a node, and serves the requests of other members for the node's reports.
func New(p *parts.Parts, m *members.Directory, s *stats.Collector, e *events.Recorder, o *overrides.Lister) *Checker {
	ch := &Checker{parts: p, members: m, stats: s, events: e, overrides: o}
	p.Topics.Handle(doctorTopic, ch.handleDoctor)
	p.Topics.Handle(waitsTopic, ch.handleWaits)
	return ch
}

// Doctor implements [inspect.Node].
func (ch *Checker) Doctor(ctx context.Context) (inspect.Diagnosis, error) {
	if ch.parts.Leaving.Load() {
		return inspect.Diagnosis{}, hybrid.ErrClosed
	}
	ctx, cancel := fanout.WithDefaultTimeout(ctx, doctorTimeout)
	defer cancel()
	w := review{self: ch.parts.Name, expect: ch.parts.Expect, specs: ch.parts.Engine.Limits.Specs()}
	var wg sync.WaitGroup
	wg.Go(func() { w.reports, w.missing = ch.fetchReports(ctx) })
	wg.Go(func() { w.waits = ch.fetchWaits(ctx) })
	if ch.parts.IsInstance { // ask now, because a silent member may use up the time
		wg.Go(func() { w.info = ch.members.ClusterInfo(ctx) })
	}
	w.debts = ch.peekDebts(ctx)
	if changes, _ := ch.overrides.DescribeChanges(false); changes != "" && ch.stats.SavesNothing(ctx) {
		w.unsaved = changes
	}
	wg.Wait()
	if !ch.parts.IsInstance {
		w.info = ch.members.Info()
	}
	if ch.parts.Cluster != nil && !ch.parts.IsInstance {
		w.missingSeeds, w.scaledDown = ch.parts.Cluster.MissingSeeds(), ch.scaleDown.happened()
	}
	for _, l := range ch.parts.Engine.Limits.InlineHandles() {
		w.specs = append(w.specs, l.Spec())
	}
	return inspect.Diagnosis{Node: ch.parts.Name, Answered: w.names(), Missing: slices.Sorted(maps.Keys(w.missing)),
		Findings: w.findings()}, nil
}

// fetchReports returns the report of each member, or why it is missing. Absent members are in neither map.
func (ch *Checker) fetchReports(ctx context.Context) (reports map[string]*healthReport, missing map[string]error) {
	reports, missing = map[string]*healthReport{}, map[string]error{}
	sent := time.Now()
	for _, r := range ch.parts.Topics.CallAllWithAbsent(ctx, doctorTopic, nil) {
		var c *healthReport
		if r.Err == nil {
			c, r.Err = readReport(r.Body)
		}
		if r.Err == nil {
			c.compareClock(sent, r.At)
			reports[r.Node] = c
		} else if !r.Absent {
			missing[r.Node] = r.Err
		}
	}
	return reports, missing
}

// AddChecks implements [inspect.Node].
func (ch *Checker) AddChecks(checks func() []inspect.Finding) {
	ch.checksMu.Lock()
	defer ch.checksMu.Unlock()
	ch.checks = append(ch.checks, checks)
}

func (ch *Checker) runChecks() (all []inspect.Finding) {
	ch.checksMu.Lock()
	checks := ch.checks
	ch.checksMu.Unlock()
	for _, check := range checks {
		all = append(all, check()...)
	}
	return all
}

const doctorTopic = "jatah.doctor"

// handleDoctor sends this node's health report.
func (ch *Checker) handleDoctor(ctx context.Context, _ string, _ []byte) ([]byte, error) {
	begin := time.Now()
	c, err := ch.reports.recent(ctx, ch.buildReport)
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
	var c healthReport
	if err := json.Unmarshal(b, &c); err != nil {
		return nil, fmt.Errorf("%w: its health report cannot be read: %w", fanout.ErrBadResponse, err)
	}
	return &c, nil
}

// reportTTL is how long a node reuses its health report. Each one probes all links, so callers must not multiply them.
const reportTTL = time.Second

// reportCache lets callers at about the same time share one health report. The zero value is ready.
type reportCache struct {
	mu   sync.Mutex
	last *pendingReport
}

type pendingReport struct {
	begun  time.Time
	done   chan struct{}
	report healthReport // set when done is closed
}

// recent returns a report that was begun less than reportTTL ago. It starts one if needed.
func (e *reportCache) recent(ctx context.Context, build func(context.Context) healthReport) (healthReport, error) {
	e.mu.Lock()
	x := e.last
	if x == nil || time.Since(x.begun) >= reportTTL {
		x = &pendingReport{begun: time.Now(), done: make(chan struct{})}
		e.last = x
		go func() { // the report is shared, so one caller's context must not end it
			ctx, cancel := context.WithTimeout(context.Background(), doctorTimeout)
			defer cancel()
			x.report = build(ctx)
			close(x.done)
		}()
	}
	e.mu.Unlock()
	if !chans.Receive(ctx, x.done) {
		return healthReport{}, ctx.Err()
	}
	return x.report, nil
}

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
