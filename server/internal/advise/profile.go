package advise

import (
	"fmt"
	"slices"
	"time"
)

// The heuristics that make a user an outlier.
const (
	manyAccounts = 5   // a family or a tester has fewer
	maxAccounts  = 100 // counting stops here

	manyFailures = 20 // within a day; those on one path must be at least half of the user's requests

	steadyMinutes = 20  // in a row, each with a request
	steadyShare   = 0.5 // of the busiest minute, which the average of those minutes must reach

	heavyFactor = 5 // times the rate at the 95th percentile
	heavyFloor  = 30
)

// profile sums up the requests of one user. Its size is bounded.
type profile struct {
	requests    int64
	first, last int64 // times of requests

	seconds    []second // of the last 60 seconds, those that had requests
	inMinute   int64    // the sum of seconds
	rate, peak int64

	streak, longest streak
	accounts        []uint32

	// The path that fails most is found by the majority vote of Boyer and Moore.
	failedPath string
	votes      int64
	failures   int64 // on failedPath, since it leads the vote

	// A person mistypes a password now and then. In a long log that adds up, so the failures of one day count.
	failedDay, failedThatDay, mostFailedInADay int64
}

type second struct{ at, requests int64 }

// streak is a series of minutes that each had a request.
type streak struct{ firstMinute, minutes, requests int64 }

func (p *profile) add(e *event) {
	if p.requests == 0 {
		p.first = e.at
	}
	p.requests++
	p.last = e.at
	p.countSecond(e.at / int64(time.Second))
	p.countMinute(e.at / int64(time.Minute))
	if e.account != 0 && len(p.accounts) < maxAccounts && !slices.Contains(p.accounts, e.account) {
		p.accounts = append(p.accounts, e.account)
	}
	if len(e.failed) > 0 {
		p.countFailure(e.failed)
		p.countFailedDay(e.at / int64(24*time.Hour))
	}
}

func (p *profile) countSecond(at int64) {
	for len(p.seconds) > 0 && p.seconds[0].at <= at-60 {
		p.inMinute -= p.seconds[0].requests
		p.seconds = p.seconds[1:]
	}
	if len(p.seconds) == 0 || p.seconds[len(p.seconds)-1].at < at {
		p.seconds = append(p.seconds, second{at: at})
	}
	now := &p.seconds[len(p.seconds)-1]
	now.requests++
	p.inMinute++
	p.peak = max(p.peak, now.requests)
	p.rate = max(p.rate, p.inMinute)
}

func (p *profile) countMinute(minute int64) {
	if minute > p.streak.firstMinute+p.streak.minutes {
		p.streak = streak{firstMinute: minute}
	}
	p.streak.minutes = minute - p.streak.firstMinute + 1
	p.streak.requests++
	if p.streak.minutes >= p.longest.minutes {
		p.longest = p.streak
	}
}

func (p *profile) countFailure(path []byte) {
	switch {
	case string(path) == p.failedPath:
		p.votes++
		p.failures++
	case p.votes > 0:
		p.votes--
	default:
		p.failedPath = string(path)
		p.votes = 1
		p.failures = 1
	}
}

func (p *profile) countFailedDay(day int64) {
	if day != p.failedDay {
		p.failedDay = day
		p.failedThatDay = 0
	}
	p.failedThatDay++
	p.mostFailedInADay = max(p.mostFailedInADay, p.failedThatDay)
}

// kind says how the user stands out, or "" if the user is normal. A rate above heavyRate is heavy.
func (p *profile) kind(heavyRate int64) Kind {
	switch {
	case len(p.accounts) >= manyAccounts:
		return Shared
	case p.mostFailedInADay >= manyFailures && 2*p.failures >= p.requests:
		return Failing
	case p.longest.minutes >= steadyMinutes && p.longest.perMinute() >= steadyShare*float64(p.rate):
		return Steady
	case p.rate > heavyRate:
		return Heavy
	}
	return ""
}

func (r streak) perMinute() float64 {
	return float64(r.requests) / float64(r.minutes)
}

func (p *profile) reason(kind Kind) string {
	switch kind {
	case Shared:
		return accountsText(len(p.accounts)) + " share it, like an office"
	case Failing:
		return fmt.Sprintf("%d requests failed on %s, like password guessing", p.failures, printable(p.failedPath))
	case Steady:
		return fmt.Sprintf("a steady %.0f a minute for %d minutes, like a robot", p.longest.perMinute(),
			p.longest.minutes)
	default:
		return fmt.Sprintf("%d in its busiest minute, far above the others", p.rate)
	}
}

func accountsText(n int) string {
	if n == maxAccounts {
		return fmt.Sprintf("%d or more accounts", n)
	}
	return fmt.Sprintf("%d accounts", n)
}
