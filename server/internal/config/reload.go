package config

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/core/parts"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

const (
	// pollInterval is the interval for reading the files. Polling works on every file system, and however a file is
	// replaced. Notifications do not: network file systems send none.
	pollInterval = 500 * time.Millisecond
	// maxUnstableReads bounds the wait for files that keep changing. After that many reads, they are used as they are.
	maxUnstableReads = 20
	// stopTimeout bounds the wait for a reload at the end of the process. A network file system may block for ever.
	stopTimeout = time.Second
	// maxLogged bounds the names of each kind in a log line, and the logged errors of a file.
	maxLogged = 20
)

// ReloadPart prepares the reload of something other than limits. It changes nothing itself, but returns an error or a
// function that cannot fail. The reloader calls that function while both the old and the new limits exist.
type ReloadPart func(next Config) (change func(), err error)

// Reloader applies changed files to a running node. It checks everything first, so an error changes nothing but the
// credentials. Set Parts before Start. Apart from the atomic fields, only the goroutine of run uses it
// after that.
type Reloader struct {
	Parts []ReloadPart

	node   *jatah.Node
	log    *slog.Logger
	counts *parts.Reloads

	started Config   // the first configuration; some fields need a restart
	current Config   // the last applied configuration, with the ports that are open
	applied *Sources // the snapshot that has given current
	last    *Sources // the last snapshot that was applied or rejected
	refused *Config  // that of last, if it waits until no override names the plans that it removes

	candidate     *Sources // a changed snapshot that the next poll must confirm, or nil
	unstableReads int      // polls in a row that have found a new change
	hangupPending bool     // a SIGHUP waits until the files can be read

	rejected    atomic.Bool              // the last reload failed
	unreadable  atomic.Bool              // the last read failed for lack of resources
	needRestart atomic.Pointer[[]string] // the changed settings that a reload cannot apply
}

// NewReloader returns a reloader for a node that runs with cfg, which the sources have given. It logs the warnings of
// each reload, and reports to the node's metrics and doctor.
func NewReloader(n *jatah.Node, sources *Sources, cfg Config) *Reloader {
	p := (*core.Node)(n).Parts()
	r := &Reloader{node: n, log: p.Logger, counts: &p.Reloads, started: cfg, current: cfg, applied: sources, last: sources}
	n.Inspect().AddChecks(r.findings)
	return r
}

// Start runs the reloader until ctx ends, the node stops or stop is called. stop waits for at most stopTimeout. Without
// files, Start does nothing. hangup may be nil.
func (r *Reloader) Start(ctx context.Context, hangup <-chan os.Signal) (stop func()) {
	if !r.last.Reloadable() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.run(ctx, hangup)
	}()
	return func() {
		cancel()
		if !chans.Await(done, stopTimeout) {
			r.log.Warn("the configuration is still being read; the node stops waiting for it")
		}
	}
}

// run reloads after each SIGHUP and after each change of the files, until ctx ends or the node stops.
func (r *Reloader) run(ctx context.Context, hangup <-chan os.Signal) {
	polls := time.Tick(pollInterval)
	for {
		select {
		case <-ctx.Done():
			return
		case <-(*core.Node)(r.node).Done():
			return
		case <-hangup:
			r.hangupPending = true
		case <-polls:
		}
		if r.hangupPending {
			r.reloadForHangup()
		} else {
			r.poll()
		}
	}
}

// poll reloads changed files once two polls in a row have read the same. Editors save in several steps.
func (r *Reloader) poll() {
	s := r.last.Reread()
	if !r.checkReadable(s) {
		return
	}
	if same(s, r.last) {
		r.dropCandidate()
		if r.refused != nil && (*core.Node)(r.node).Registry().CheckPlansKept(r.refused.Limits...) == nil {
			r.reload("no override names the removed plans any more", s)
		}
		return
	}
	stable := r.candidate != nil && same(s, r.candidate)
	if stable || r.unstableReads >= maxUnstableReads {
		r.reload("the files changed", s)
		return
	}
	r.candidate = s
	r.unstableReads++
}

func (r *Reloader) dropCandidate() {
	r.candidate = nil
	r.unstableReads = 0
}

// reloadForHangup reloads at once, even if nothing has changed. If the files cannot be read, the SIGHUP stays pending.
func (r *Reloader) reloadForHangup() {
	s := r.last.RereadUntilStable()
	if !r.checkReadable(s) {
		return
	}
	r.hangupPending = false
	r.reload("SIGHUP", s)
}

// checkReadable reports whether a snapshot is usable, and logs when that changes. A lack of resources is no reason to
// reject the files.
func (r *Reloader) checkReadable(s *Sources) bool {
	err := s.ResourceErr()
	switch {
	case err != nil && !r.unreadable.Load():
		r.log.Warn("the configuration cannot be read now: the node keeps its settings and will try again",
			"every", pollInterval, "error", err)
	case err == nil && r.unreadable.Load():
		r.log.Info("the configuration can be read again")
	}
	r.unreadable.Store(err != nil)
	return err == nil
}

func same(a, b *Sources) bool { return a.Fingerprint() == b.Fingerprint() }

// reload applies a snapshot, or logs why it cannot.
func (r *Reloader) reload(why string, s *Sources) {
	r.last, r.refused = s, nil
	r.dropCandidate()
	before := r.current
	needRestart, err := r.apply(s)
	r.record(err)
	if err != nil {
		r.logRejection(why, err)
		// The role read sees events, and the error may quote a file that has secrets.
		r.node.Inspect().Note(inspect.Event{Kind: "reload rejected", Warn: true,
			Text: "the configuration was rejected; the node's log says why"})
		r.reloadCredentials(s)
		return
	}
	r.needRestart.Store(&needRestart)
	changes, inWords := diffLimits(before.Limits, r.current.Limits).describe()
	attrs := append([]any{"why", why}, changes...)
	if len(before.Limits)+len(r.current.Limits) > 0 {
		attrs = append(attrs, "limits", len(r.current.Limits))
	}
	r.log.Info("configuration reloaded", attrs...)
	r.node.Inspect().Note(inspect.Event{Kind: "reload", Text: "the configuration was reloaded (" + why + "); " + inWords})
	if len(needRestart) > 0 {
		r.log.Warn("restart the node to apply some changed settings", "settings", needRestart)
	}
}

// reloadCredentials applies the changed credentials of a rejected snapshot to the running configuration, each kind by
// itself, so that no error in another file keeps a leaked token valid or lets a certificate expire.
func (r *Reloader) reloadCredentials(rejected *Sources) {
	kinds := [][]string{{r.current.TokensFile}, {r.current.SecretFile}}
	if t := r.current.TLS; t != nil {
		kinds = append(kinds, []string{t.CertFile, t.KeyFile, t.ClientCAFile})
	}
	for _, files := range kinds {
		if s := r.applied.WithCredentials(rejected, files...); !same(s, r.applied) {
			if _, err := r.apply(s); err == nil { // otherwise the rejection has named the error
				r.log.Info("credentials reloaded, apart from the rejected configuration", "file", files[0])
			}
		}
	}
}

// record counts the outcome of a reload.
func (r *Reloader) record(err error) {
	wasRejected := r.rejected.Swap(err != nil)
	if err != nil {
		if !wasRejected {
			r.counts.Failing.Add(1)
		}
		r.counts.Rejected.Add(1)
		return
	}
	if wasRejected {
		r.counts.Failing.Add(-1)
	}
	r.counts.LastApplied.Store(new(time.Now()))
	r.counts.Applied.Add(1)
}

// logRejection logs one line for each error.
func (r *Reloader) logRejection(why string, err error) {
	lines := []string{err.Error()}
	if all, ok := errors.AsType[Problems](err); ok {
		lines = convert.All(all[:min(len(all), maxLogged)], Problem.Error)
		if more := len(all) - len(lines); more > 0 {
			lines = append(lines, fmt.Sprintf("%d more errors; `jatah check` shows all", more))
		}
	}
	for _, line := range lines {
		r.log.Error("configuration rejected, the node keeps its settings", "why", why, "error", line)
	}
}

// apply applies what it can of a snapshot. It returns the changed fields that need a restart.
func (r *Reloader) apply(s *Sources) (needRestart []string, err error) {
	if err := s.CheckNotEmpty(); err != nil {
		return nil, err
	}
	written, err := s.Config()
	if err != nil {
		return nil, err
	}
	next, held := Reloaded(r.current, written)
	var changes []func()
	for _, prepare := range r.Parts {
		change, err := prepare(next)
		if err != nil {
			return nil, err
		}
		changes = append(changes, change)
	}
	if err := r.setLimits(next.Limits, changes); err != nil {
		if errors.Is(err, nodeerr.ErrPlanInUse) {
			r.refused = &next
		}
		return nil, s.LocateErrors(err)
	}
	r.current, r.applied = next, s
	next.LogWarnings(r.log)
	return append(NeedRestart(r.started, written), held...), nil
}

// setLimits adds the new limits, changes the parts, and then removes the old limits. So a part always finds the limits
// that it uses. After an error, nothing has changed.
func (r *Reloader) setLimits(next []spec.Spec, changes []func()) error {
	gone := diffLimits(r.current.Limits, next).removed
	if len(gone) > 0 { // the last step must not fail, although it may uncover a definition with other plans
		if err := (*core.Node)(r.node).Registry().CheckPlansKept(next...); err != nil {
			return err
		}
	}
	stays := func(l spec.Spec) bool { return !slices.Contains(gone, l.Name) }
	both := slices.Concat(next, slices.DeleteFunc(slices.Clone(r.current.Limits), stays))
	var err error
	if len(both) > 0 { // a reloader of tokens alone must not remove the program's limits
		err = (*core.Node)(r.node).Registry().SetLimits(both...)
	}
	if err != nil && len(gone) > 0 {
		// A removed limit may not fit under its changed parent. That is no reason to reject the new limits.
		err = (*core.Node)(r.node).Registry().SetLimits(next...)
	}
	if err != nil {
		return err
	}
	for _, change := range changes {
		change()
	}
	if len(gone) == 0 {
		return nil
	}
	return (*core.Node)(r.node).Registry().SetLimits(next...)
}

// findings tells the doctor why the node does not run with what its files say.
func (r *Reloader) findings() (all []inspect.Finding) {
	name := r.node.Name()
	if r.rejected.Load() { // the role read sees findings, and the error may quote a file that has secrets
		all = append(all, inspect.Finding{Check: "reload",
			Problem: fmt.Sprintf("%s rejected its changed configuration, and still runs with the previous one.", name),
			Advice:  "Fix the files before the node restarts. Its log and `jatah check` show the errors."})
	}
	if r.unreadable.Load() {
		all = append(all, inspect.Finding{Check: "reload",
			Problem: fmt.Sprintf("%s cannot read its configuration now, so it misses changes.", name),
			Advice:  "The node's log says which resource it lacks."})
	}
	if settings := r.needRestart.Load(); settings != nil && len(*settings) > 0 {
		all = append(all, inspect.Finding{Check: "reload",
			Problem: fmt.Sprintf("%s has not applied the changes of %s.", name, strings.Join(*settings, ", ")),
			Advice:  "Restart the node."})
	}
	return all
}
