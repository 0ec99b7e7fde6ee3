package demo

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/checker"
	"github.com/jatah-io/jatah/internal/testkit/envelope"
)

// phases are before the kill, while the node is gone, and after its return.
const phases = 3

func (f fault) phase(at time.Duration) int {
	switch {
	case at < f.killed:
		return 0
	case at < f.back:
		return 1
	}
	return 2
}

// checkPromises ends the verdict with both promises, for each phase.
func (v *verdict) checkPromises(s *scenario, records []record) {
	var beyond [phases]int
	var in compliant
	for key, name := range users {
		own := slices.DeleteFunc(slices.Clone(records), func(r record) bool { return r.key != key })
		s.addOverAdmission(&beyond, own)
		v.checkOverAdmission(s, name, own)
		if key == 0 {
			continue
		}
		if err := in.add(s, own); err != nil {
			v.broken("%s cannot be checked: %v", name, err)
		}
	}
	if n := s.fault.pauses; n > 0 {
		v.say("  this busy machine caused %s of nodes; each counts as a fault and may cost a burst", count(n, "pause"))
	}
	if in.unexcused > 0 {
		v.broken("%s within the limit got 429 though the owner answered", count(in.unexcused, "request"))
	}
	const row = "  %-26s %12v %18v %12v"
	v.say("")
	v.say(row, "", "before", "while "+s.name(s.victim)+" was gone", "after")
	v.say(row, "admitted beyond the limit", beyond[0], beyond[1], beyond[2])
	v.say(row, "false denials", in.cell(0), in.cell(1), in.cell(2))
	v.say("")
	if v.kept && beyond != [phases]int{} {
		v.say("The over-admission is within what this limit's fallback and overshoot allow.")
	}
	switch {
	case !v.kept:
		v.say("A promise was BROKEN.")
	case s.Limit.Fallback == jatah.FallbackAllow:
		v.say("Requests that fallback allow admits are not checked: it promises no limit.")
	case in.excused > 0:
		v.say("The limit was kept. With no owner, nodes denied %s within the limit.", count(in.excused, "request"))
	default:
		v.say("Both promises were kept.")
	}
}

func (v *verdict) broken(format string, args ...any) {
	v.kept = false
	v.say("  BROKEN: "+format, args...)
}

// wholeTokens drops the fraction of a token that the edge of an interval causes.
func wholeTokens(e envelope.OverAdmission) int { return int(max(e.Tokens, 0) + 1e-6) }

// addOverAdmission adds the growth of one user's worst over-admission in each phase.
func (s *scenario) addOverAdmission(beyond *[phases]int, records []record) {
	var admissions []envelope.Admission
	before := 0
	for phase := range phases {
		for _, r := range records {
			if r.outcome == admitted && s.fault.phase(r.done) == phase {
				admissions = append(admissions, envelope.Admission{Sent: r.sent, Done: r.done})
			}
		}
		worst := wholeTokens(envelope.Worst(admissions, perSecond(s.Limit.Rate), float64(burst(s.Limit))))
		beyond[phase] += worst - before
		before = worst
	}
}

// checkOverAdmission checks both bounds of an [envelope.Key] for one user.
func (v *verdict) checkOverAdmission(s *scenario, name string, records []record) {
	l := s.Limit
	f := s.fault
	shares := l.Fallback == jatah.FallbackShare && l.Mode != jatah.Split
	var key envelope.Key
	for _, r := range records {
		unlimited := r.byFallback && l.Fallback == jatah.FallbackAllow
		if r.outcome != failed && !unlimited {
			a := envelope.Admission{Sent: r.sent, Done: r.done}
			key.Add(s.name(r.node), a, r.outcome == admitted, r.byFallback && shares)
		}
	}
	rate := perSecond(l.Rate)
	b := float64(burst(l))
	kill := envelope.Tolerance{From: f.killed, To: math.MaxInt64, Tokens: key.Unreplicated(f.killed, f.killed, b)}
	if l.Mode == jatah.Split { // K changes twice
		kill.Tokens = 2 * b
	} else if l.Fallback == jatah.FallbackWait { // the backup has confirmed each answer
		kill.Tokens = 0
	}
	kill.Tokens += float64(f.pauses-f.pausesBefore) * b
	for _, e := range []envelope.OverAdmission{
		envelope.Worst(key.Owned, rate, b*(1+l.Overshoot+float64(f.pausesBefore)), kill),
		key.BeyondShares(rate, b, nodes-1),
	} {
		if wholeTokens(e) > 0 {
			v.broken("%s got %d more than promised, from %.3f s to %.3f s",
				name, wholeTokens(e), e.From.Seconds(), e.To.Seconds())
		}
	}
}

// compliant counts the requests of users within their limit.
type compliant struct {
	sent, denied [phases]int
	excused      int // denied by a node that could not reach the owner
	unexcused    int // denied otherwise
}

func (in *compliant) cell(phase int) string {
	return fmt.Sprintf("%d of %d", in.denied[phase], in.sent[phase])
}

// add plays one user's requests against a reference bucket. A request without an answer counts as charged.
func (in *compliant) add(s *scenario, records []record) error {
	exact, err := bucket.Compile(bucket.Spec{
		Rates: []bucket.Rate{bucket.Per(s.Limit.Rate.Count, s.Limit.Rate.Per)}, Burst: burst(s.Limit),
	})
	if err != nil {
		return err
	}
	type moment struct {
		at     time.Duration
		answer *record // nil: a request is sent
	}
	var moments []moment
	for _, r := range records {
		moments = append(moments, moment{r.sent, nil}, moment{r.done, &r})
	}
	slices.SortStableFunc(moments, func(a, b moment) int { return cmp.Compare(a.at, b.at) })
	j := checker.Checker{Lag: 200 * time.Millisecond} // two ticks
	key := j.Key("", exact)
	for _, m := range moments {
		now := s.journal.start.Add(m.at).UnixNano()
		servedBefore := j.Served
		deniedBefore := j.FalseDenials + j.Excused
		switch r := m.answer; {
		case r == nil:
			key.Send(now, 1)
		case r.outcome == failed: // stays charged
		case r.outcome == admitted:
			key.Admit(now, 1)
		case r.byFallback, s.Limit.Mode == jatah.Split:
			key.Excuse(1)
		default:
			key.Deny(now, 1, 0, "")
		}
		newlyServed := j.Served - servedBefore
		newlyDenied := j.FalseDenials + j.Excused - deniedBefore
		phase := s.fault.phase(m.at)
		in.sent[phase] += newlyServed + newlyDenied
		in.denied[phase] += newlyDenied
	}
	in.excused += j.Excused
	in.unexcused += j.FalseDenials
	return nil
}
