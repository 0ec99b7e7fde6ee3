package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/server/config"
)

const (
	// pollTime is the interval for reading the files. Polling works on every file system, and however a file is
	// replaced. Notifications do not: network file systems send none.
	pollTime = 500 * time.Millisecond
	// maxUnstableReads bounds the wait for files that keep changing. After that many reads, they are used as they are.
	maxUnstableReads = 20
	// stopTime bounds the wait for a reload at the end of the process. A network file system may block for ever.
	stopTime = time.Second
	// maxLogged bounds the names of each kind in a log line, and the logged errors of a file.
	maxLogged = 20
)

// part prepares the reload of something other than limits. It changes nothing itself, but returns an error or a
// function that cannot fail. The reloader calls that function while both the old and the new limits exist.
type part func(next config.Config) (change func(), err error)

// reloader applies changed files to a running node. It checks everything first, so an error changes nothing. Apart
// from the metrics and the atomic fields, only the goroutine of run uses it.
type reloader struct {
	node      *jatah.Node
	log       *slog.Logger
	parts     []part
	onApplied func(config.Config) // is called with each applied configuration; may be nil
	metrics   reloadMetrics

	started config.Config   // the first configuration; some fields need a restart
	current config.Config   // the last applied configuration, with the ports that are open
	last    *config.Sources // the last snapshot that was applied or rejected

	candidate     *config.Sources // a changed snapshot that the next poll must confirm, or nil
	unstableReads int             // polls in a row that have found a new change
	hangupPending bool            // a SIGHUP waits until the files can be read

	rejected    atomic.Bool              // the last reload failed
	starved     atomic.Bool              // the last read failed for lack of resources
	needRestart atomic.Pointer[[]string] // the changed settings that a reload cannot apply
}

func newReloader(node *jatah.Node, sources *config.Sources, cfg config.Config, log *slog.Logger) *reloader {
	return &reloader{
		node: node, log: log, metrics: newReloadMetrics(),
		started: cfg, current: cfg, last: sources,
	}
}

// start runs the reloader until ctx ends or stop is called. stop waits for at most stopTime. Without files, start does
// nothing.
func (r *reloader) start(ctx context.Context, hangup <-chan os.Signal) (stop func()) {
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
		select {
		case <-done:
		case <-time.After(stopTime):
			r.log.Warn("the configuration is still being read; the node stops waiting for it")
		}
	}
}

// run reloads after each SIGHUP and after each change of the files, until ctx ends.
func (r *reloader) run(ctx context.Context, hangup <-chan os.Signal) {
	ticker := time.NewTicker(pollTime)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-hangup:
			r.hangupPending = true
		case <-ticker.C:
		}
		if r.hangupPending {
			r.reloadForHangup()
		} else {
			r.poll()
		}
	}
}

// poll reloads changed files once two polls in a row have read the same. Editors save in several steps.
func (r *reloader) poll() {
	s := r.last.Again()
	if !r.checkReadable(s) {
		return
	}
	if same(s, r.last) {
		r.dropCandidate()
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

func (r *reloader) dropCandidate() {
	r.candidate = nil
	r.unstableReads = 0
}

// reloadForHangup reloads at once, even if nothing has changed. If the files cannot be read, the SIGHUP stays pending.
func (r *reloader) reloadForHangup() {
	s := r.last.Stable()
	if !r.checkReadable(s) {
		return
	}
	r.hangupPending = false
	r.reload("SIGHUP", s)
}

// checkReadable reports whether a snapshot is usable, and logs when that changes. A lack of resources is no reason to
// reject the files.
func (r *reloader) checkReadable(s *config.Sources) bool {
	err := s.Starved()
	switch {
	case err != nil && !r.starved.Load():
		r.log.Warn("the configuration cannot be read now: the node keeps its settings and will try again",
			"every", pollTime, "error", err)
	case err == nil && r.starved.Load():
		r.log.Info("the configuration can be read again")
	}
	r.starved.Store(err != nil)
	return err == nil
}

func same(a, b *config.Sources) bool { return a.Fingerprint() == b.Fingerprint() }

// reload applies a snapshot, or logs why it cannot.
func (r *reloader) reload(why string, s *config.Sources) {
	r.last = s
	r.dropCandidate()
	before := r.current
	needRestart, err := r.apply(s)
	r.metrics.record(err)
	r.rejected.Store(err != nil)
	if err != nil {
		r.logRejection(why, err)
		// The role read sees events, and the error may quote a file that has secrets.
		r.node.Inspect().Note(inspect.Event{Kind: "reload rejected", Warn: true,
			Text: "the configuration was rejected and nothing changed; the node's log says why"})
		return
	}
	r.needRestart.Store(&needRestart)
	diff := diffLimits(before.Limits, r.current.Limits)
	attrs := slices.Concat([]any{"why", why}, diff.logAttrs(), []any{"limits", len(r.current.Limits)})
	r.log.Info("configuration reloaded", attrs...)
	r.node.Inspect().Note(inspect.Event{Kind: "reload",
		Text: "the configuration was reloaded (" + why + "); " + diff.String()})
	if len(needRestart) > 0 {
		r.log.Warn("restart the node to apply some changed settings", "settings", needRestart)
	}
}

// logRejection logs one line for each error.
func (r *reloader) logRejection(why string, err error) {
	lines := []string{err.Error()}
	var all config.Problems
	if errors.As(err, &all) {
		lines = nil
		for _, p := range all[:min(len(all), maxLogged)] {
			lines = append(lines, p.Error())
		}
		if more := len(all) - len(lines); more > 0 {
			lines = append(lines, fmt.Sprintf("%d more errors; `jatah check` shows all", more))
		}
	}
	for _, line := range lines {
		r.log.Error("configuration rejected, nothing was changed", "why", why, "error", line)
	}
}

// apply applies what it can of a snapshot. It returns the changed fields that need a restart.
func (r *reloader) apply(s *config.Sources) (needRestart []string, err error) {
	if err := s.Emptied(); err != nil {
		return nil, err
	}
	written, err := s.Config()
	if err != nil {
		return nil, err
	}
	next, held := config.Reloaded(r.current, written)
	var changes []func()
	for _, prepare := range r.parts {
		change, err := prepare(next)
		if err != nil {
			return nil, err
		}
		changes = append(changes, change)
	}
	if err := r.setLimits(next.Limits, changes); err != nil {
		return nil, s.Blame(err)
	}
	r.current = next
	if r.onApplied != nil {
		r.onApplied(written)
	}
	return append(config.NeedRestart(r.started, written), held...), nil
}

// setLimits adds the new limits, changes the parts, and then removes the old limits. So a part always finds the limits
// that it uses. After an error, nothing has changed.
func (r *reloader) setLimits(next []spec.Spec, changes []func()) error {
	gone := diffLimits(r.current.Limits, next).removed
	both := slices.Clone(next)
	for _, l := range r.current.Limits {
		if slices.Contains(gone, l.Name) {
			both = append(both, l)
		}
	}
	err := (*node.Node)(r.node).SetLimits(both...)
	if err != nil && len(gone) > 0 {
		// A removed limit may not fit under its changed parent. That is no reason to reject the new limits.
		err = (*node.Node)(r.node).SetLimits(next...)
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
	return (*node.Node)(r.node).SetLimits(next...)
}
