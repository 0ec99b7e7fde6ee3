package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/config"
	"github.com/jatah-io/jatah/internal/watch"
)

const (
	// quietTime is how long the files must stay unchanged before a reload. Editors save in several steps.
	quietTime = 200 * time.Millisecond
	// restlessness bounds the waits for files that keep changing. After that many, they are used as they are.
	restlessness = 50
	// pollTime is the interval for reading the files, because some file systems report no changes.
	pollTime = 5 * time.Second
)

// part prepares the reload of something other than limits. It changes nothing itself, but returns an error or a
// function that cannot fail. The reloader calls that function while both the old and the new limits exist.
type part func(next config.Config) (change func(), err error)

// reloader applies changed files to a running node. It checks everything first, so a mistake changes nothing. Apart
// from the counters, only the goroutine of run uses it.
type reloader struct {
	node     *jatah.Node
	log      *slog.Logger
	parts    []part
	watch    *watch.Watcher // nil if the system cannot watch files
	unwarned bool           // no failure to watch has been logged yet
	hangup   <-chan os.Signal
	last     *config.Sources     // the last snapshot, applied or refused
	blind    bool                // the last read failed for lack of resources
	owed     bool                // a SIGHUP waits until the files can be read
	started  config.Config       // the first configuration; some fields need a restart
	current  config.Config       // the last applied configuration, with the ports that are open
	taken    func(config.Config) // is called with each applied configuration; may be nil
	counters *reloadCounters
}

func newReloader(node *jatah.Node, sources *config.Sources, cfg config.Config, log *slog.Logger) *reloader {
	return &reloader{node: node, log: log, unwarned: true, last: sources, started: cfg, current: cfg,
		counters: newReloadCounters(time.Now())}
}

// hangups returns a channel for SIGHUP. A node without files does not catch the signal, so SIGHUP ends it.
func hangups(sources *config.Sources) chan os.Signal {
	c := make(chan os.Signal, 1)
	if len(sources.Paths()) > 0 {
		signal.Notify(c, syscall.SIGHUP)
	}
	return c
}

// stopTime bounds the wait for a reload at the end of the process. A network file system may block for ever.
const stopTime = time.Second

// start runs the reloader until ctx ends or stop is called. stop waits for at most stopTime. Without files, start does
// nothing.
func (r *reloader) start(ctx context.Context, hangup <-chan os.Signal) (stop func()) {
	if len(r.last.Paths()) == 0 {
		return func() {}
	}
	r.hangup = hangup
	var changed <-chan struct{}
	w, err := watch.New()
	if err != nil {
		r.log.Warn("the system does not report file changes, so the node polls its files instead", "every",
			pollTime, "error", err)
	} else {
		r.watch, changed = w, w.Changed()
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.run(ctx, changed, pollTime)
		if w != nil {
			_ = w.Close() // an error no longer matters
		}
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
func (r *reloader) run(ctx context.Context, changed <-chan struct{}, poll time.Duration) {
	ticker := time.NewTicker(poll)
	defer ticker.Stop()
	r.settle(ctx) // they may have changed since they were read
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.hangup:
			r.obey()
			continue
		case <-changed:
			if !r.pause(ctx) {
				return
			}
		case <-ticker.C:
		}
		r.settle(ctx)
	}
}

// settle waits until the files stop changing, and reloads them if they differ from the last snapshot.
func (r *reloader) settle(ctx context.Context) {
	s := r.read()
	if r.sees(s) && r.owed {
		r.obey()
		return
	}
	for i := 0; !same(s, r.last); i++ {
		if !r.sees(s) || !r.pause(ctx) {
			return
		}
		again := r.read()
		if (same(again, s) || i >= restlessness) && !same(again, r.last) { // a SIGHUP may have applied them
			if r.sees(again) {
				r.reload("the files changed", again)
			}
			return
		}
		s = again
	}
}

// pause waits for quietTime. A SIGHUP reloads at once and ends the wait. The result is false if ctx has ended.
func (r *reloader) pause(ctx context.Context) bool {
	t := time.NewTimer(quietTime)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-r.hangup:
		r.obey()
	case <-t.C:
	}
	return true
}

// obey reloads for a SIGHUP, as soon as the files can be read.
func (r *reloader) obey() {
	s := r.readAtOnce()
	if r.owed = !r.sees(s); !r.owed {
		r.reload("SIGHUP", s)
	}
}

// sees reports whether a snapshot is usable. A lack of resources is no reason to refuse the files.
func (r *reloader) sees(s *config.Sources) bool {
	err := s.Starved()
	switch was := r.blind; {
	case err != nil && !was:
		r.log.Warn("the configuration cannot be read now: the node keeps its settings and will try again", "every",
			pollTime, "error", err)
	case err == nil && was:
		r.log.Info("the configuration can be read again")
	}
	r.blind = err != nil
	return err == nil
}

func same(a, b *config.Sources) bool { return a.Fingerprint() == b.Fingerprint() }

// read takes a new snapshot. It watches the known paths first, so that it misses no change, and new paths afterwards.
func (r *reloader) read() *config.Sources {
	r.arm(r.last)
	s := r.last.Again()
	r.arm(s)
	return s
}

// readAtOnce takes a consistent snapshot without waiting for quietTime.
func (r *reloader) readAtOnce() *config.Sources {
	s := r.read()
	for range restlessness {
		again := r.read()
		if same(again, s) {
			break
		}
		s = again
	}
	return s
}

func (r *reloader) arm(s *config.Sources) {
	if r.watch == nil {
		return
	}
	if err := r.watch.Watch(s.Paths()); err != nil && r.unwarned {
		r.unwarned = false
		r.log.Warn("a directory of the configuration cannot be watched: the node polls its files instead",
			"every", pollTime, "error", err)
	}
}

// reload applies a snapshot, or logs why it cannot.
func (r *reloader) reload(why string, s *config.Sources) {
	r.last = s
	before := r.current
	needRestart, err := r.apply(s)
	r.counters.note(time.Now(), err == nil)
	if err != nil {
		r.logRefusal(why, err)
		// The role read sees events, and the error may quote a file that has secrets.
		r.node.Inspect().Note(inspect.Event{Kind: "reload refused", Warn: true,
			Text: "the configuration was refused and nothing changed; the node's log says why"})
		return
	}
	change := describeChange(before.Limits, r.current.Limits)
	r.log.Info("configuration reloaded", append([]any{"why", why}, change...)...)
	r.node.Inspect().Note(inspect.Event{Kind: "reload",
		Text: "the configuration was reloaded (" + why + ")" + describeEvent(change)})
	if len(needRestart) > 0 {
		r.log.Warn("restart the node to apply some changed settings", "settings", needRestart)
	}
}

// logRefusal logs one line for each mistake.
func (r *reloader) logRefusal(why string, err error) {
	lines := []string{err.Error()}
	var all config.Problems
	if errors.As(err, &all) {
		lines = nil
		for _, p := range all[:min(len(all), mostNames)] {
			lines = append(lines, p.Error())
		}
		if more := len(all) - len(lines); more > 0 {
			lines = append(lines, fmt.Sprintf("%d more mistakes; `jatah check` shows all", more))
		}
	}
	for _, line := range lines {
		r.log.Error("configuration refused, nothing was changed", "why", why, "error", line)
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
	if r.taken != nil {
		r.taken(written)
	}
	return append(config.NeedRestart(r.started, written), held...), nil
}

// setLimits adds the new limits, changes the parts, and then removes the old limits. So a part always finds the limits
// that it uses. After an error, nothing has changed.
func (r *reloader) setLimits(next []jatah.Limit, changes []func()) error {
	_, gone, _ := compareLimits(r.current.Limits, next)
	both := slices.Clone(next)
	for _, l := range r.current.Limits {
		if slices.Contains(gone, l.Name) {
			both = append(both, l)
		}
	}
	err := r.node.SetLimits(both...)
	if err != nil && len(gone) > 0 {
		// A removed limit may not fit under its changed parent. That is no reason to refuse the new limits.
		err = r.node.SetLimits(next...)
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
	return r.node.SetLimits(next...)
}

// compareLimits returns the sorted names of the added, changed and removed limits.
func compareLimits(before, after []jatah.Limit) (added, removed, changed []string) {
	old := make(map[string]jatah.Limit, len(before))
	for _, l := range before {
		old[l.Name] = l
	}
	for _, l := range after {
		was, known := old[l.Name]
		switch delete(old, l.Name); {
		case !known:
			added = append(added, l.Name)
		case !was.Equal(l):
			changed = append(changed, l.Name)
		}
	}
	for name := range old {
		removed = append(removed, name)
	}
	slices.Sort(added)
	slices.Sort(removed)
	slices.Sort(changed)
	return added, removed, changed
}

// describeChange describes a change of limits for the log.
func describeChange(before, after []jatah.Limit) (attrs []any) {
	added, removed, changed := compareLimits(before, after)
	for _, kind := range []struct {
		what  string
		names []string
	}{{"added", added}, {"removed", removed}, {"changed", changed}} {
		if n := len(kind.names); n > mostNames {
			kind.names = append(kind.names[:mostNames:mostNames], fmt.Sprintf("and %d more", n-mostNames))
		}
		if len(kind.names) > 0 {
			attrs = append(attrs, kind.what, kind.names)
		}
	}
	return append(attrs, "limits", len(after))
}

// describeEvent describes a change of limits in words.
func describeEvent(change []any) string {
	var b strings.Builder
	for i := 0; i+1 < len(change); i += 2 {
		if names, ok := change[i+1].([]string); ok {
			fmt.Fprintf(&b, "; %s: %s", change[i], strings.Join(names, ", "))
		}
	}
	if b.Len() == 0 {
		return "; no limit changed"
	}
	return b.String()
}

// mostNames bounds the names of each kind in a log line, and the logged mistakes of a file.
const mostNames = 20
