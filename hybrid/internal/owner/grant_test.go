package owner

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/lowbalance"
	"github.com/jatah-io/jatah/hybrid/internal/membership"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

var tenASecond = bucket.Spec{Rates: []bucket.Rate{bucket.Per(10, time.Second)}, Burst: 100}

// Each scenario starts with a grant of 10 to process 2, from a full key of 100.
func TestGrantLifecycle(t *testing.T) {
	delta := func(used, returned int64) Request {
		return Request{Op: ApplyDelta, From: 2, Grant: GrantDelta{ID: 1, Granted: 10, Used: used, Returned: returned}}
	}
	lost := func(used, returned int64) Request { // a lost owner has granted 9, and counted the usage
		return Request{Op: ApplyDelta, From: 3,
			Grant: GrantDelta{ID: 1, Granted: 9, Used: used, Counted: used, Returned: returned}}
	}
	peek, costly := Request{Op: Peek}, Request{Tokens: 95, From: 3}
	for name, steps := range map[string][]struct {
		pause      time.Duration
		request    Request
		status     Status
		used, free int64
		recalls    int
	}{
		"deltas come twice and late": {
			{0, delta(6, 0), OK, 6, 90, 0}, {0, delta(6, 0), OK, 6, 90, 0}, {0, delta(2, 0), OK, 6, 90, 0},
			{0, delta(7, 3), OK, 7, 93, 0}, {0, delta(6, 0), OK, 7, 93, 0}},
		"a recall is answered": {
			{0, costly, Retry, 0, 90, 1}, {0, delta(1, 9), OK, 1, 99, 0}, {0, costly, OK, 96, 4, 0}},
		"a recall is not answered": {
			{0, costly, Retry, 0, 90, 1}, {10 * ms, costly, Retry, 0, 90, 1}, {20 * ms, costly, Denied, 0, 90, 0}},
		"a charge uses the tokens behind it": {{0, Request{Op: Charge, Tokens: 95}, OK, 95, -5, 1}},
		"the holder dies": {
			{740 * ms, peek, OK, 0, 90, 0}, {20 * ms, peek, OK, 10, 90, 0}, {1000 * ms, peek, OK, 0, 100, 0}},
		"the holder comes back": {{760 * ms, delta(3, 7), OK, 3, 97, 0}, {0, delta(3, 7), OK, 3, 97, 0}},
		"the holder comes back after its grant has refilled": {
			{2000 * ms, costly, OK, 95, 5, 0}, {0, delta(0, 10), OK, 95, 5, 0}},
		"a delta names a grant that was lost": {
			{0, Request{Op: ApplyDelta, From: 3, Grant: GrantDelta{ID: 1, Granted: 9, Used: 5, Counted: 3}}, OK, 2, 84, 0}},
		"the return of a lost grant overtakes a delta": {
			{0, lost(3, 6), OK, 0, 90, 0}, {0, lost(3, 0), OK, 0, 90, 0}},
		"the last delta of a lost grant overtakes another": {
			{0, lost(9, 0), OK, 0, 90, 0}, {0, lost(3, 0), OK, 0, 90, 0}},
		"a lost owner has granted and counted more": {
			{0, Request{Op: ApplyDelta, From: 2, Grant: GrantDelta{ID: 1, Granted: 40, Used: 32, Counted: 30}}, OK, 12, 80, 0}},
	} {
		l := newFixture(t, tenASecond)
		o := l.owner()
		l.decide(o, Request{Op: ApplyDelta, From: 2, Grant: GrantDelta{ID: 1, Want: 50}})
		for i, s := range steps {
			l.now = l.now.Add(s.pause)
			reply, recalls := l.decide(o, s.request)
			expect.Equal(t, fmt.Sprintf("%s, step %d: status, used, free and recalls", name, i),
				[]any{reply.Status, reply.Used, reply.Free, len(recalls)}, []any{s.status, s.used, s.free, s.recalls})
		}
	}
}

// Two owners count the same 6 tokens of a grant, and their records meet only after it has ended.
func TestALateMergeCountsAGrantOnce(t *testing.T) {
	l := newFixture(t, bucket.Spec{Algorithm: "fixed_window", Rates: []bucket.Rate{bucket.Per(36_000, time.Hour)}})
	delta := func(counted int64) Request {
		return Request{Op: ApplyDelta, From: 2, Grant: GrantDelta{ID: 1, Granted: 10, Used: 6, Counted: counted, Returned: 4}}
	}
	common := l.after(nil, Request{Tokens: 1, From: 2, Grant: GrantDelta{ID: 1, Want: 10}})
	isolated, promoted := l.after(common, delta(0)), l.after(common, delta(6))
	l.now = l.now.Add(5000 * ms)
	promoted = l.after(promoted, Request{Tokens: 1}) // this drops the grants that are no longer needed
	l.mergeTo("an expired grant", 1+6+1, isolated, promoted)
}

// Between distant nodes, one recall after the other takes longer than the request waits.
func TestGrantsAreRecalledTogetherWithAllowances(t *testing.T) {
	for cost, want := range map[int64]int{90: 0, 91: 1} { // both need the pool, but only one needs the grant of 10
		l := newFixture(t, tenASecond)
		o := l.owner()
		l.decide(o, Request{Op: ApplyDelta, From: 2, Grant: GrantDelta{ID: 1, Want: 50}})

		set := lowbalance.New(lowbalance.Config{SessionTTL: 1000 * ms, RecallWait: o.cfg.RecallWait,
			Budget: o.budget, Farthest: o.cfg.Farthest})
		set.SetView(l.now, replica.ViewID{}, membership.Roster{Nodes: 2, Owners: 2,
			Holders: []replica.MemberID{{Process: 1}, {Process: 2}}})
		set.RecallAll(l.now)
		for _, r := range set.Recalls() {
			set.Answered(&r, r.Update.End, nil)
		}
		o.cfg.LowBalance, l.policy.HasAllowance = set, true

		reply, recalls := l.decide(o, Request{Tokens: cost})
		expect.Equal(t, "status", reply.Status, Retry)
		expect.Equal(t, "recalled allowances", len(set.Recalls()), 2)
		expect.Equal(t, fmt.Sprint("grants recalled for a cost of ", cost), len(recalls), want)
	}
}
