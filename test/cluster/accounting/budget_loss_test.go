package accounting

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// These tests hold the table "What a failure can lose" of docs/how-to/sell-a-quota.md.

// ledger is the history of one key. Its older part is in the state files, and its newer part is not.
type ledger struct {
	cc    *checked.Cluster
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
	checked.Run(t, limit, 0, func(cc *checked.Cluster) {
		if stateFiles {
			cc.Tune = func(c *jatah.Config) { c.StateDir, c.StateInterval = filepath.Join(dir, c.Node), time.Second }
		}
		cc.Start(nodes)
		l := &ledger{cc: cc}
		l.oldCommitted = l.reserve(ledgerKey, 400)
		l.wantCommit(l.oldCommitted, 100, counted)
		l.oldOpen = l.reserve(ledgerKey, 200)
		l.newlyCommitted = l.reserve(ledgerKey, 50)
		l.newlyCanceled = l.reserve(ledgerKey, 40)
		time.Sleep(1500 * time.Millisecond)
		if stateFiles {
			l.files = cc.StateFiles(dir)
		}
		l.wantCommit(l.newlyCommitted, 30, counted)
		l.wantCommit(l.newlyCanceled, 0, counted)
		l.ofNewKey = l.reserve("bob", 10)
		l.newOpen = l.reserve(ledgerKey, 70)
		f(l)
	})
}

// kill ends the nodes at once, before their next write of the state file.
func (l *ledger) kill(hosts ...*checked.Host) { l.cc.Kill(l.files, hosts...) }

func (l *ledger) ownerAndBackup() []*checked.Host {
	owner, backup := limittest.OwnersOf(l.cc.Up()[0].Node(), "api", ledgerKey)
	return slices.DeleteFunc(l.cc.Up(), func(h *checked.Host) bool { return h.Name != owner && h.Name != backup })
}

func (l *ledger) reserve(key string, estimate int64) string {
	l.cc.T.Helper()
	r, d := l.cc.Up()[0].Limiter().Reserve(l.cc.T.Context(), key, estimate, time.Hour)
	if !d.OK {
		l.cc.T.Fatalf("reserving %d: got %v, want allowed", estimate, d)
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
	l.cc.T.Helper()
	r, err := l.cc.Up()[0].Node().Reservation(id)
	if err != nil {
		l.cc.T.Fatal(err)
	}
	s := r.Commit(l.cc.T.Context(), cost)
	got := counted
	switch {
	case errors.Is(s.Err, jatah.ErrUnknownReservation):
		got = forgotten
	case s.Err != nil:
		l.cc.T.Fatalf("the commit of %d: %v", cost, s.Err)
	case s.Duplicate:
		got = duplicateOK
	}
	if got != want {
		l.cc.T.Errorf("the commit of %d is %s, want %s", cost, got, want)
	}
}

func (l *ledger) want(spent, held int64) {
	l.cc.T.Helper()
	state := limittest.Peek(l.cc.T, l.cc.Up()[0].Limiter(), ledgerKey)
	expect.Has(l.cc.T, "the budget", state, expect.Values{"Spent": spent, "Held": held})
}

// calm waits until the nodes that run have settled who owns what.
func (l *ledger) calm() {
	l.cc.WaitTogether(time.Minute, len(l.cc.Up()))
	time.Sleep(2 * time.Second)
}

func (l *ledger) wantNothingLost() {
	l.cc.T.Helper()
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
	l.cc.T.Helper()
	l.calm()
	l.want(0, 0)
	l.wantCommit(l.oldOpen, 5, forgotten)
	l.reserve(ledgerKey, 9)
	l.wantCommit(l.newOpen, 7, forgotten)
	l.want(0, 9)
}

func (l *ledger) wantNewerPartLost() {
	l.cc.T.Helper()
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
	scale.SkipIfShort(t)
	for i := range 3 {
		withLedger(t, 3, false, func(l *ledger) {
			l.kill(l.cc.Hosts[i])
			l.wantNothingLost()
		})
	}
}

func TestABudgetWithoutOwnerAndBackup(t *testing.T) {
	scale.SkipIfShort(t)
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
			lost[0].Open()
			l.calm()
			l.want(savedSpent+20, savedHeld)
			l.wantCommit(l.oldOpen, 5, counted)
		})
	})
}

func TestABudgetWhenANodeAloneIsKilled(t *testing.T) {
	withLedger(t, 1, true, func(l *ledger) {
		l.kill(l.cc.Hosts...)
		l.cc.StartAll(0)
		l.wantNewerPartLost()
	})
}

func TestABudgetWhenAllNodesEnd(t *testing.T) {
	scale.SkipIfShort(t)
	t.Parallel()
	together := func(l *ledger) { l.cc.StopAll(true) }
	inTurn := func(l *ledger) { l.cc.StopAll(false) }
	killed := func(l *ledger) { l.kill(l.cc.Hosts...) }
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
				l.cc.StartAll(0)
				c.want(l)
			})
		})
	}
}
