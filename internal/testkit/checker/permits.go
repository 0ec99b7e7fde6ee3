package checker

import (
	"fmt"
	"slices"
	"time"
)

// The rules of a key whose permits workers wait for.
const (
	// Exclusion: no more holders rely on a permit than the key has. So a holder is told before its slot is reissued.
	Exclusion Rule = "exclusion"
	// NoFalseAlarm: outside of failures, no holder that renews its permit is told of a loss.
	NoFalseAlarm Rule = "no false alarm"
	// Turns: in a stable cluster, no call overtakes a waiter that is older.
	Turns Rule = "turns"
	// Service: in a stable cluster, a call waits only while all permits are taken.
	Service Rule = "service"
)

// A Job is one call for a permit, and what its worker has done with it. Its Span is that of the call.
type Job struct {
	Span
	Waits   bool
	Since   time.Duration // when its caller began to wait, which may be before the call
	Granted bool
	Tag     any

	// The rest describes a job that was granted.
	Unowned bool          // a fallback has admitted it, as it may
	Stopped time.Duration // when its worker stopped relying on the permit: at a release, a loss or the end of its process
	Alarmed bool          // its worker was told of a loss then, although it had kept renewing
	Freed   time.Duration // when an owner in a stable cluster has freed the slot and can know that, at the latest
}

// A Semaphore is all that a harness knows of one key of a concurrency limit.
type Semaphore struct {
	Max  int
	Jobs []*Job

	Unsafe   []Span // in which the key may get extra permits, or lose its record
	Failures []Span // in which a holder may lose its permit
	Changes  []Span // in which the owner may lack its queue, or hold permits that nobody has

	Slack time.Duration // the longest time from a free permit to its next holder
	Poll  time.Duration // the longest time until the owner knows of a waiter
}

// A JobViolation is a job that no correct cluster can have served so.
type JobViolation struct {
	Rule    Rule
	Job     *Job
	At      time.Duration
	Problem string
}

func (v JobViolation) String() string {
	return fmt.Sprintf("%s: %s at %.3f s", v.Rule, v.Problem, v.At.Seconds())
}

// Violations applies the rules, and returns what breaks them in the order of the jobs.
func (s *Semaphore) Violations() (found []JobViolation) {
	for _, j := range s.Jobs {
		report := func(rule Rule, at time.Duration, problem string) {
			found = append(found, JobViolation{rule, j, at, problem})
		}
		if holders := s.holdersBeside(j); holders >= s.Max {
			report(Exclusion, j.To, fmt.Sprintf("a permit beside %d others", holders))
		}
		if j.Alarmed && !meetsAny(s.Failures, Span{j.To, j.Stopped}) {
			report(NoFalseAlarm, j.Stopped, "a holder is told of a loss")
		}
		if other := s.overtaker(j); other != nil {
			report(Turns, other.To, fmt.Sprintf("a caller of %.3f s overtakes this one", other.Since.Seconds()))
		}
		if at, ok := s.waitsInVain(j); ok {
			report(Service, at, "a call waits for a permit that is free")
		}
	}
	return found
}

func meetsAny(spans []Span, s Span) bool { return slices.ContainsFunc(spans, s.Meets) }

// holdersBeside returns how many other workers relied on a permit when a job got its own. It leaves out the permits
// that the key may have beyond its limit.
func (s *Semaphore) holdersBeside(j *Job) (holders int) {
	counts := func(o *Job) bool {
		holds := o.Granted && o.To <= j.To && j.To < o.Stopped
		return holds && !o.Unowned && !meetsAny(s.Unsafe, Span{o.To - s.Slack, j.To})
	}
	if !counts(j) {
		return 0
	}
	for _, o := range s.Jobs {
		if o != j && counts(o) {
			holders++
		}
	}
	return holders
}

// overtaker returns a younger call that got a permit long before a waiter did, or nil.
func (s *Semaphore) overtaker(j *Job) *Job {
	known := Span{j.From + s.Poll + s.Slack, j.To - s.Slack}
	for _, o := range s.Jobs {
		overtakes := o.Granted && !o.Unowned && o.Since > j.Since+s.Slack && known.From < o.To && o.To < known.To
		if j.Waits && overtakes && !meetsAny(s.Changes, Span{o.To - s.Slack, o.To + s.Slack}) {
			return o
		}
	}
	return nil
}

// waitsInVain returns a moment at which a job waits although a permit has long been free, and stays so. The number of
// taken permits falls only when one is freed, so those moments suffice.
func (s *Semaphore) waitsInVain(j *Job) (at time.Duration, ok bool) {
	waits := Span{j.From + s.Slack, j.To - s.Slack}
	if !j.Waits || waits.From > waits.To {
		return 0, false
	}
	var taken []Span
	moments := []time.Duration{waits.From}
	for _, o := range s.Jobs { // a call that gives up may have got a permit too, which its node returns
		if span := (Span{o.To - s.Slack, max(o.To, o.Freed) + s.Slack}); span.Meets(waits) {
			taken, moments = append(taken, span), append(moments, span.To+1)
		}
	}
	for _, at := range moments {
		now, free := Span{at, at}, s.Max
		for _, span := range taken {
			if span.Meets(now) {
				free--
			}
		}
		if free > 0 && waits.Meets(now) && !meetsAny(s.Changes, now) {
			return at, true
		}
	}
	return 0, false
}
