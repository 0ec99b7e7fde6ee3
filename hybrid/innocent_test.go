package hybrid

import (
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/longer"
)

// TestNobodyInnocentIsRefused holds both promises for a crowd of users, under each kind of event and under mixes.
func TestNobodyInnocentIsRefused(t *testing.T) {
	const planned = "jlRJdx"
	rows := []string{"", planned, planned + "SrcNpab"}
	if longer.On() { // each event by itself
		rows = append(rows, strings.Split(planned+"SrchNpabk", "")...)
	}
	for _, events := range rows {
		eachSeed(t, events, func(t *testing.T, seed uint64) {
			playCrowd(t, 3+int(seed%3), seed, events).verdict(strings.Trim(events, planned) == "")
		})
	}
	eachSeed(t, "two nodes", func(t *testing.T, seed uint64) { playCrowd(t, 2, seed, "rNpS").verdict(false) })
	if longer.On() {
		eachSeed(t, "twenty nodes", func(t *testing.T, seed uint64) { playCrowd(t, 20, seed, "ND").verdict(false) })
	}
}

// verdict ends a test. exact says that there was no fault, so nothing may pass beyond the limit.
func (c *crowd) verdict(exact bool) {
	// The judge counts a take when its answer arrives. The fastest limit has refilled a little by then.
	const onTheWay = 20 * float64(roundTrip) / float64(sec)
	say := c.t.Log
	if c.Refused > 0 || c.LongWaits > 0 || c.Served < 100 || exact && (c.Excess > onTheWay || c.Utilization() < 0.95) {
		say = c.t.Error
	}
	say(&c.Judge)
}

func TestUnusedKeysAreFullAfterFaults(t *testing.T) {
	longer.Only(t)
	for i, fault := range "pasrRw" {
		eachSeed(t, string(fault), func(t *testing.T, seed uint64) {
			w := newWorld(t, seed, 3, dayLimits()[(int(seed)+i)%8], 20).start(3)
			w.suffer(string(fault), 3, func() {})
			w.nodes[0].takeEach(0)
			w.verifyQuotas()
		})
	}
}

// That holds with fallback wait too, and at owners that got their keys by a hand-off.
func TestNewLimitsAndPlansStartFull(t *testing.T) {
	for _, fallback := range []Fallback{FallbackShare, FallbackWait} {
		w := usedWorld(t, 3, slow(90))
		w.revive(w.nodes[3])
		w.sleep(5 * sec)
		n, s := w.nodes[0], slow(90).in(Hybrid, fallback)
		check := func(what, plan string, burst int64) {
			w.define(s)
			n.limit, _ = n.define(s).Plan(plan)
			for _, key := range w.keys {
				if !n.ask(what+key, burst).OK || n.ask(what+key, 1).OK {
					t.Fatalf("fallback %v: a new key of a %s has not exactly %d", fallback, what, burst)
				}
			}
		}
		s.Name = "new"
		check("new limit", "", 90)
		s.Burst = 200
		check("raised limit", "", 200)
		s.Plans = map[string]Plan{"pro": {Rate: s.Rate, Burst: 300}}
		check("new plan", "pro", 300)
	}
}
