package hybrid

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var withMutants = flag.Bool("mutants", false, "check that tests fail without the rules of the protocol")

// A mutant is the source without one rule, and a test that must notice that.
type mutant struct{ rule, file, old, new, test string }

var mutants = []mutant{
	// Members and their leases.
	{"one change at a time", "internal/lease/coordinator.go",
		"r.ready = r.ready && acked", "", "TestOneDecider/one_change_at_a_time"},
	{"leases need a confirmation", "internal/lease/coordinator.go",
		"max(0, m.ttl-m.since(l.confirmedAt))", "m.ttl", "TestOneDecider/leases_need_a_confirmation"},
	{"a removal waits for the lease", "internal/lease/coordinator.go",
		"l.inheritedAt)) > m.expiry", "l.inheritedAt)) > 3*m.tick",
		"TestOneDecider/a_removal_waits_for_the_lease"},
	{"a new coordinator waits for old leases", "internal/lease/coordinator.go",
		", inheritedAt: m.voter.confirmedLeaderAt", "", "TestOneDecider/a_new_coordinator_waits_for_old_leases"},
	{"a founder must have reached most hosts", "internal/lease/found.go",
		"|| m.graceOver()", "|| true", "TestOneDecider/a_founder_must_have_reached_most_hosts"},
	{"the last one needs a lease", "internal/lease/quorum.go",
		"m.aloneSince == 0 && leased", "m.aloneSince == 0", "TestOneDecider/the_last_one_needs_a_lease"},
	{"the last one waits for leases", "internal/lease/quorum.go",
		"m.since(m.aloneSince) <= m.expiry", "false", "TestOneDecider/the_last_one_waits_for_leases"},
	{"a new owner waits for the former one", "internal/lease/world_test.go",
		"p.Status().Adopted {", "true {", "TestOneDecider/a_new_owner_waits_for_the_former_one"},

	// Owners and their backups.
	{"a new owner waits for the records", "internal/replica/roles.go",
		"if c.Founded {", `if p.former, p.waiting, p.lostAt = "", false, 0; false {`, "TestANewOwnerWaitsForTheRecords"},
	{"an owner needs a lease", "internal/replica/store.go",
		"now < s.leaseEnd.Load()", "true", "TestAnOwnerWithoutALeaseDecidesNothing"},
	{"the backup gets the records", "internal/replica/roles.go",
		"to = c.Backup(p.id)", "", "TestTheBackupKeepsBalancesThroughACrash"},
	{"the crash of a former owner starts a hand-off", "internal/replica/lineage.go",
		"c.anyCrashed(l.followed) ||", "", "TestRecordsOutliveAnOwnerThatIsReplacedBeforeItIsRemoved"},
	{"an answer waits for the backup", "serve.go",
		"confirm := confirmed(r)", "confirm := false", "TestAConfirmedTakeOutlivesItsOwner"},
	{"a late record is merged", "internal/owner/merge.go",
		"case k.policy.Permits:", "case true:\ncase k.policy.Permits:", "TestALateHandOffIsMerged"},

	// Reservations.
	{"a merge leaves reservations out", "internal/owner/reservation.go",
		"{ k.spent = spent }", "{}", "TestAMergeRepeatsNoOperationOnReservations"},

	// Granted credit.
	{"credit is reserved", "internal/owner/credit.go",
		"k.remaining() - k.outstanding()", "k.remaining()", "TestCreditElsewhereIsReservedAndRecalled"},
	{"the owner recalls granted credit", "internal/owner/credit.go",
		"len(k.grants) == 0", "true", "TestCreditElsewhereIsReservedAndRecalled"},
	{"the credit of a silent node is written off", "internal/owner/credit.go",
		"g.ends, g.rest())", "g.ends, 0)", "TestTheCreditOfADeadNodeCountsAsUsed"},
	{"credit ends", "engine.go",
		"Tick: tick, TTL: cfg.ttl()", "Tick: tick, TTL: 1000 * cfg.ttl()", "TestCreditEndsUnlessItIsRenewed"},

	// The fallback.
	{"a share lets in", "fallback.go",
		"choice == FallbackDeny", "true", "TestAShareRefills"},
	{"one of two uses the whole limit", "fallback.go",
		"nodes == 2", "false", "TestOneOfTwoUsesTheWholeLimit"},
	{"a stand-in lets in", "standin.go",
		"if !hasShares ||", "if true || !hasShares ||", "TestTheNodesPoolTheirShares"},
	{"an acting owner escrows what it admits", "internal/owner/failover.go",
		"granted: tokens,", "granted: 0 * tokens,", "TestANewOwnerHoldsBackWhatTheActingOwnerAdmitted"},
	{"a refund is sent again only if it cannot have counted", "internal/owner/failover.go",
		"r.FirstSent == 0", "true", "TestARefundWhoseReplyIsLostCountsOnce"},
	{"a stand-in keeps its pool", "internal/fallback/standin.go",
		"now < stored.Expires", "false", "TestTheNodesPoolTheirShares"},
	{"a stand-in serves only briefly", "internal/fallback/standin.go",
		"since == 0 ||", "true ||", "TestAShareRefills"},
	{"an owner does not stand in for a take that it may have counted", "standin.go",
		"p == r.awaited", "false", "TestSlowAnswersCountNoTokenTwice"},
	{"a new owner fetches records", "decide.go",
		"d.Status == owner.Retry &&", "false &&", "TestANewOwnerDecidesBeforeTheHandOffEnds"},
	{"a fetched key has a backup", "internal/owner/owner.go",
		"} else if k.changed {", "} else if false {", "TestACrashInAHandOffLosesNoFetchedKey"},
	{"a take waits for a new backup", "internal/ask/ask.go",
		"copyPatiences = 10", "copyPatiences = 1", "TestATakeWaitsForABusyNewBackup"},
	{"a take waits for an answer that is near", "internal/ask/ask.go",
		"a.Pooled &&", "false &&", "TestATakeWaitsALittleLongerForAnOwnerThatIsHeard"},
	{"a take is not counted against itself", "internal/owner/request.go",
		"balanceAt < u.Since", "true", "TestATakeIsNotCountedAgainstItself"},
	{"nor is a take whose answer comes with its timeout", "fallback.go",
		"timedOut && u.Tokens", "false && timedOut && u.Tokens", "TestATimeoutThatOvertakesTheAnswerRefusesNobody"},
	{"a debt is paid", "debt.go",
		"if obsolete {", "if obsolete || true {", "TestAGreedyKeyPaysItsDebt"},
	{"a debt refills", "internal/owner/tokens.go",
		"k.chargeDebt(r)", "k.charge(r.N)", "TestAModestKeyPaysNothing"},
	{"a late take is undone", "pending.go",
		"s.Op == owner.Take && d.Status == owner.OK", "false", "TestAnUndecidedTakeCostsNothing"},

	// Standing credit.
	{"unconfirmed uses are bounded", "internal/owner/policy.go",
		"/int64(nodes-1)", "/int64(max(1, nodes-2))", "TestUnconfirmedUsesAreBounded"},
	{"a quiet link stops renewing", "internal/standing/link.go",
		" && l.inUse(now)", "", "TestAQuietLinkRenewsForAWhileAndThenSendsNothing"},
	{"a near key is listed", "internal/owner/standing.go",
		"!k.hasStanding() || k.available() >= k.policy.reserve()", "true", "TestAConfirmationDoesNotRenewANearKey"},
	{"an answer does not confirm a near key", "internal/standing/report.go",
		"if !d.Unconfirmed {", "if true {", "TestAConfirmationDoesNotRenewANearKey"},
	{"the owner recalls", "internal/owner/standing.go",
		"if list.Await(k.now, position, r.Partition) {", "if position == 0 {",
		"TestTheOwnerRecallsBeforeTheLastTokens"},
	{"a lease ends", "internal/standing/account.go",
		" && now < a.link.until.Load()", "", "TestStandingCreditEndsWithItsLease"},
	{"a silent node is not waited for", "internal/near/holders.go",
		"wait || now < h.recalledAt+patience", "patience > 0", "TestASilentNodeIsNotChargedAndItsLateUsesAreADebt"},
	{"the owner compares definitions", "sync.go",
		" && def.Text == theirs.Text", "", "TestAnOwnerAcceptsOnlyItsOwnDefinition"},
	{"a change of the limit restarts the list", "limit.go",
		"if e.changesStanding(&s) {", "if false {", "TestAChangeOfTheLimitEndsStandingCredit"},
	{"a new owner assumes credit", "internal/near/holders.go",
		"Member: m, until: l.leaseEnd(now)}", "Member: m}", "TestANewOwnerAssumesThatAllHoldCredit"},
	{"a new owner lists near keys", "internal/owner/standing.go",
		"if k.readCurrent(r) && k.policy.Standing {", "if false {", "TestANewOwnerListsTheNearKeysThatItGets"},
	{"receipts", "internal/owner/standing.go",
		"counted = max(counted, x.total)", "", "TestAHandOffCountsEachUseOnce"},
	{"a reset recalls", "internal/owner/standing.go",
		"return r.Op == Reset", "return false", "TestResetRefundAndChargeRecallFirst"},
	{"a take-all cancels locally", "request.go",
		"if r.cancelUnsent(now) {", "if false {", "TestARefusedTakeAllCancelsLocally"},
	{"no lease without room", "sync.go",
		"if hasRoom && !e.budget.Tight() && ", "if _ = hasRoom; ", "TestAnOwnerWithoutRoomNeitherConfirmsNorRenews"},
	{"the list is bounded", "internal/near/list.go",
		"l.overflow(now)", "", "TestAFullListSuspendsTheLimit"},
	{"uses count as of their time", "internal/owner/standing.go",
		"rule, at := k.policy.Rule, k.spentAt(r, n)", "rule, at := k.policy.Rule, k.now",
		"TestALateReportCostsNoRefill"},
	{"a report has one window", "internal/standing/account.go",
		" && now < a.windowEnd.Load()", "", "TestALateReportCountsInItsOwnWindow"},
	{"uses of unknown age wait", "sync.go",
		"e.countUses(now, in, true,", "e.countUses(now, in, false,", "TestUsesThatHungInACutKeepTheirTime"},

	// Overrides.
	{"the owner recalls a key whose raise has ended", "override_follow.go",
		"l.e.near.RecallAll(l.e.Now())", "", "TestAKeyIsNearWhenItsRaiseEnds"},
	{"the owner looks at the keys of a prefix", "override_follow.go",
		"l.lookAtAll(keys)", "", "TestAKeyIsNearWhenItsRaiseEnds"},
	{"a wait ends with the override", "override.go",
		"min(wait, time.Duration(max(1, r.end-now)))", "wait", "TestAWaitEndsWithTheOverride"},
	{"a block comes before credit", "take.go",
		"open && ruled.blockedFor > 0", "false", "TestABlockComesBeforeCreditAndFallback"},
}

// TestMutants builds each mutant with an overlay, so the source stays as it is.
func TestMutants(t *testing.T) {
	if !*withMutants {
		t.Skip("each mutant is compiled by itself: run with -mutants")
	}
	for _, m := range mutants {
		t.Run(m.rule, func(t *testing.T) {
			t.Parallel()
			out, _ := m.goTest("-v")
			if !strings.Contains(string(out), "--- PASS: "+m.test+" ") {
				t.Fatalf("%s does not pass with the rule:\n%s", m.test, out)
			}
			out, err := m.goTest("-overlay=" + m.overlay(t))
			switch {
			case err == nil:
				t.Errorf("%s passes without the rule", m.test)
			case !strings.Contains(string(out), "--- FAIL: "+m.test+" "):
				t.Errorf("the mutant does not build or run: %v\n%s", err, out)
			}
		})
	}
}

// A change of the source must not leave a mutant behind. This is quick, so it runs without the flag.
func TestEachMutantFitsTheSource(t *testing.T) {
	for _, m := range mutants {
		t.Run(m.rule, func(t *testing.T) { m.overlay(t) })
	}
}

// goTest runs the mutant's test. Package lease has a world of its own, so it tests its own rules.
// Package owner tests the rules of reservations, and package replica those of a lineage.
func (m mutant) goTest(option string) ([]byte, error) {
	pkg := "."
	if strings.HasPrefix(m.file, "internal/lease/") {
		pkg = "./internal/lease"
	}
	if m.file == "internal/replica/lineage.go" {
		pkg = "./internal/replica"
	}
	if m.file == "internal/owner/reservation.go" || m.file == "internal/owner/convert.go" {
		pkg = "./internal/owner"
	}
	return exec.Command("go", "test", "-vet=off", "-count=1", option, "-run=^"+m.test+"$", pkg).CombinedOutput()
}

// overlay writes the changed copy of the file, and returns the argument for go test -overlay.
func (m mutant) overlay(t *testing.T) string {
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	source, err := os.ReadFile(m.file)
	check(err)
	if n := strings.Count(string(source), m.old); n != 1 {
		t.Fatalf("%s has %q %d times, want once", m.file, m.old, n)
	}
	dir := t.TempDir()
	changed, overlay := filepath.Join(dir, "mutant.go"), filepath.Join(dir, "overlay.json")
	check(os.WriteFile(changed, []byte(strings.Replace(string(source), m.old, m.new, 1)), 0o600))
	text, err := json.Marshal(map[string]map[string]string{"Replace": {m.file: changed}})
	check(err)
	check(os.WriteFile(overlay, text, 0o600))
	return overlay
}
