package clustertest

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// These tests hold the table "What a failure can lose" of docs/how-to/budgets.md.

// ledger is the history of one key. Its older part is in the state files, and its newer part is not.
type ledger struct {
	b     *bubble
	files map[string][]byte // the state files between the two parts

	// The ids of the reservations.
	oldCommitted, oldOpen, newlyCommitted, newlyCanceled, newOpen, ofNewKey string
}

const (
	ledgerKey = "ada"

	savedSpent, savedHeld = 100, 200 + 50 + 40
	allSpent, allHeld     = 100 + 30, 200 + 70
)

func withLedger(t *testing.T, nodes int, stateFiles bool, f func(l *ledger)) {
	dir := t.TempDir()
	limit := jatah.Limit{Name: "api", Rate: jatah.PerDay(1000), Algorithm: jatah.FixedWindow}
	inBubble(t, 1, limit, 0, func(b *bubble) {
		if stateFiles {
			b.tune = func(c *jatah.Config) { c.StateDir = filepath.Join(dir, c.Node) }
		}
		b.start(nodes)
		l := &ledger{b: b, files: map[string][]byte{}}
		l.oldCommitted = l.reserve(ledgerKey, 400)
		l.wantCommit(l.oldCommitted, 100, counted)
		l.oldOpen = l.reserve(ledgerKey, 200)
		l.newlyCommitted = l.reserve(ledgerKey, 50)
		l.newlyCanceled = l.reserve(ledgerKey, 40)
		time.Sleep(5500 * time.Millisecond)
		if stateFiles {
			l.readFiles(dir)
		}
		l.wantCommit(l.newlyCommitted, 30, counted)
		l.wantCommit(l.newlyCanceled, 0, counted)
		l.ofNewKey = l.reserve("bob", 10)
		l.newOpen = l.reserve(ledgerKey, 70)
		f(l)
	})
}

func (l *ledger) readFiles(dir string) {
	for _, h := range l.b.hosts {
		data, err := os.ReadFile(h.stateFile(dir))
		if err != nil {
			l.b.t.Fatal(err)
		}
		l.files[h.stateFile(dir)] = data
	}
}

// kill ends the nodes at once, before their next write of the state file.
func (l *ledger) kill(hosts ...*host) {
	var ended []<-chan struct{}
	for _, h := range hosts {
		h.life.Store(nil)
		ended = append(ended, l.b.nodes.Crash(h.number))
	}
	for i, h := range hosts {
		<-ended[i]
		for name, data := range l.files {
			if filepath.Base(filepath.Dir(name)) != h.name {
				continue
			}
			if err := os.WriteFile(name, data, 0o600); err != nil {
				l.b.t.Fatal(err)
			}
		}
	}
}

func (l *ledger) ownerAndBackup() []*host {
	owner, backup := ownersOf(l.b.up()[0].node(), "api", ledgerKey)
	return slices.DeleteFunc(l.b.up(), func(h *host) bool { return h.name != owner && h.name != backup })
}

func (l *ledger) reserve(key string, estimate int64) string {
	l.b.t.Helper()
	r, d := l.b.up()[0].limiter().Reserve(l.b.t.Context(), key, estimate, time.Hour)
	if !d.OK {
		l.b.t.Fatalf("reserving %d: got %v, want allowed", estimate, d)
	}
	return r.ID()
}

type commitOutcome string

const (
	counted     commitOutcome = "counted"
	duplicateOK commitOutcome = "duplicate"
	forgotten   commitOutcome = "unknown"
)

func (l *ledger) wantCommit(id string, cost int64, want commitOutcome) {
	l.b.t.Helper()
	r, err := l.b.up()[0].node().Reservation(id)
	if err != nil {
		l.b.t.Fatal(err)
	}
	s := r.Commit(l.b.t.Context(), cost)
	got := counted
	switch {
	case errors.Is(s.Err, jatah.ErrUnknownReservation):
		got = forgotten
	case s.Err != nil:
		l.b.t.Fatalf("the commit of %d: %v", cost, s.Err)
	case s.Duplicate:
		got = duplicateOK
	}
	if got != want {
		l.b.t.Errorf("the commit of %d is %s, want %s", cost, got, want)
	}
}

func (l *ledger) want(spent, held int64) {
	l.b.t.Helper()
	state := peek(l.b.t, l.b.up()[0].limiter(), ledgerKey)
	expect.Has(l.b.t, "the budget", state, expect.Values{"Spent": spent, "Reserved": held})
}

// calm waits until the nodes that run have settled who owns what.
func (l *ledger) calm() {
	l.b.together(time.Minute, len(l.b.up()))
	time.Sleep(2 * time.Second)
}

func (l *ledger) wantNothingLost() {
	l.b.t.Helper()
	l.calm()
	l.want(allSpent, allHeld)
	l.wantCommit(l.oldCommitted, 100, duplicateOK)
	l.wantCommit(l.newlyCommitted, 30, duplicateOK)
	l.wantCommit(l.oldOpen, 5, counted)
	l.wantCommit(l.newOpen, 7, counted)
	l.wantCommit(l.ofNewKey, 1, counted)
	l.want(allSpent+5+7, 0)
}

func (l *ledger) wantAllLost() {
	l.b.t.Helper()
	l.calm()
	l.want(0, 0)
	l.wantCommit(l.oldOpen, 5, forgotten)
	l.reserve(ledgerKey, 9)
	l.wantCommit(l.newOpen, 7, forgotten)
	l.want(0, 9)
}

func (l *ledger) wantNewerPartLost() {
	l.b.t.Helper()
	l.calm()
	l.want(savedSpent, savedHeld)
	l.wantCommit(l.oldCommitted, 100, duplicateOK)
	l.wantCommit(l.newlyCommitted, 30, counted) // It is open again.
	l.wantCommit(l.oldOpen, 5, counted)
	l.wantCommit(l.newOpen, 7, forgotten)
	l.wantCommit(l.reserve(ledgerKey, 9), 0, counted)
	l.wantCommit(l.newOpen, 7, forgotten)
	l.want(savedSpent+30+5, 40)
}

func TestABudgetLosesNothingWithOneNode(t *testing.T) {
	for i := range 3 {
		withLedger(t, 3, false, func(l *ledger) {
			l.kill(l.b.hosts[i])
			l.wantNothingLost()
		})
	}
}

func TestABudgetWithoutOwnerAndBackup(t *testing.T) {
	t.Parallel()
	t.Run("no state files", func(t *testing.T) {
		withLedger(t, 5, false, func(l *ledger) {
			l.kill(l.ownerAndBackup()...)
			l.wantAllLost()
		})
	})
	t.Run("one returns with its file", func(t *testing.T) {
		withLedger(t, 5, true, func(l *ledger) {
			lost := l.ownerAndBackup()
			l.kill(lost...)
			l.calm()
			l.want(0, 0)
			l.wantCommit(l.oldOpen, 5, forgotten)
			l.wantCommit(l.reserve(ledgerKey, 20), 20, counted)
			lost[0].open()
			l.calm()
			l.want(savedSpent+20, savedHeld)
			l.wantCommit(l.oldOpen, 5, counted)
		})
	})
}

func TestABudgetWhenANodeAloneIsKilled(t *testing.T) {
	withLedger(t, 1, true, func(l *ledger) {
		l.kill(l.b.hosts...)
		l.b.startAll(0)
		l.wantNewerPartLost()
	})
}

func TestABudgetWhenAllNodesEnd(t *testing.T) {
	t.Parallel()
	together := func(l *ledger) { l.b.stopAll(true) }
	inTurn := func(l *ledger) { l.b.stopAll(false) }
	killed := func(l *ledger) { l.kill(l.b.hosts...) }
	for _, c := range []struct {
		name       string
		stateFiles bool
		end, want  func(*ledger)
	}{
		{"stop together", true, together, (*ledger).wantNothingLost},
		{"stop in turn", true, inTurn, (*ledger).wantNothingLost},
		{"kill", true, killed, func(l *ledger) {
			l.wantNewerPartLost()
			l.wantCommit(l.ofNewKey, 1, forgotten)
		}},
		{"stop without files", false, together, (*ledger).wantAllLost},
		{"kill without files", false, killed, (*ledger).wantAllLost},
	} {
		t.Run(c.name, func(t *testing.T) {
			withLedger(t, 3, c.stateFiles, func(l *ledger) {
				c.end(l)
				l.b.startAll(0)
				c.want(l)
			})
		})
	}
}
