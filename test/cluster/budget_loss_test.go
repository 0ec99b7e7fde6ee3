package clustertest

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// These tests hold the table "What a failure can lose" of docs/how-to/sell-a-quota.md.

// ledger is the history of one key. Its older part is in the state files, and its newer part is not.
type ledger struct {
	cc    *checkedCluster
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
	inCluster(t, 1, limit, 0, func(cc *checkedCluster) {
		if stateFiles {
			cc.tune = func(c *jatah.Config) { c.StateDir, c.StateInterval = filepath.Join(dir, c.Node), time.Second }
		}
		cc.start(nodes)
		l := &ledger{cc: cc}
		l.oldCommitted = l.reserve(ledgerKey, 400)
		l.wantCommit(l.oldCommitted, 100, counted)
		l.oldOpen = l.reserve(ledgerKey, 200)
		l.newlyCommitted = l.reserve(ledgerKey, 50)
		l.newlyCanceled = l.reserve(ledgerKey, 40)
		time.Sleep(1500 * time.Millisecond)
		if stateFiles {
			l.files = cc.stateFiles(dir)
		}
		l.wantCommit(l.newlyCommitted, 30, counted)
		l.wantCommit(l.newlyCanceled, 0, counted)
		l.ofNewKey = l.reserve("bob", 10)
		l.newOpen = l.reserve(ledgerKey, 70)
		f(l)
	})
}

// kill ends the nodes at once, before their next write of the state file.
func (l *ledger) kill(hosts ...*host) { l.cc.kill(l.files, hosts...) }

func (l *ledger) ownerAndBackup() []*host {
	owner, backup := ownersOf(l.cc.up()[0].node(), "api", ledgerKey)
	return slices.DeleteFunc(l.cc.up(), func(h *host) bool { return h.name != owner && h.name != backup })
}

func (l *ledger) reserve(key string, estimate int64) string {
	l.cc.t.Helper()
	r, d := l.cc.up()[0].limiter().Reserve(l.cc.t.Context(), key, estimate, time.Hour)
	if !d.OK {
		l.cc.t.Fatalf("reserving %d: got %v, want allowed", estimate, d)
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
	l.cc.t.Helper()
	r, err := l.cc.up()[0].node().Reservation(id)
	if err != nil {
		l.cc.t.Fatal(err)
	}
	s := r.Commit(l.cc.t.Context(), cost)
	got := counted
	switch {
	case errors.Is(s.Err, jatah.ErrUnknownReservation):
		got = forgotten
	case s.Err != nil:
		l.cc.t.Fatalf("the commit of %d: %v", cost, s.Err)
	case s.Duplicate:
		got = duplicateOK
	}
	if got != want {
		l.cc.t.Errorf("the commit of %d is %s, want %s", cost, got, want)
	}
}

func (l *ledger) want(spent, held int64) {
	l.cc.t.Helper()
	state := peek(l.cc.t, l.cc.up()[0].limiter(), ledgerKey)
	expect.Has(l.cc.t, "the budget", state, expect.Values{"Spent": spent, "Reserved": held})
}

// calm waits until the nodes that run have settled who owns what.
func (l *ledger) calm() {
	l.cc.together(time.Minute, len(l.cc.up()))
	time.Sleep(2 * time.Second)
}

func (l *ledger) wantNothingLost() {
	l.cc.t.Helper()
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
	l.cc.t.Helper()
	l.calm()
	l.want(0, 0)
	l.wantCommit(l.oldOpen, 5, forgotten)
	l.reserve(ledgerKey, 9)
	l.wantCommit(l.newOpen, 7, forgotten)
	l.want(0, 9)
}

func (l *ledger) wantNewerPartLost() {
	l.cc.t.Helper()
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
			l.kill(l.cc.hosts[i])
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
		l.kill(l.cc.hosts...)
		l.cc.startAll(0)
		l.wantNewerPartLost()
	})
}

func TestABudgetWhenAllNodesEnd(t *testing.T) {
	t.Parallel()
	together := func(l *ledger) { l.cc.stopAll(true) }
	inTurn := func(l *ledger) { l.cc.stopAll(false) }
	killed := func(l *ledger) { l.kill(l.cc.hosts...) }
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
				l.cc.startAll(0)
				c.want(l)
			})
		})
	}
}
