package clients

import (
	"fmt"
	"net/http"
	"testing"
	"time"
)

func TestUnmodifiedClients(t *testing.T) {
	c := startCluster(t)
	start := time.Now()
	var forFaults []*library
	for _, l := range startLibraries(t, c.fronts) {
		if l.addresses != nil && !l.noFaults {
			forFaults = append(forFaults, l)
		}
		t.Run(l.name, func(t *testing.T) {
			if l.addresses == nil {
				t.Skip("not installed")
			}
			for user := range 6 { // so that the keys have different owners
				l.checkAnswers(t, fmt.Sprint("calm", user), start)
			}
			l.checkWindowEnds(t)
		})
	}
	t.Run("faults", func(t *testing.T) { checkFaults(t, c, forFaults) })
}

func (l *library) mustSend(t *testing.T, method, user string, window time.Duration) answer {
	t.Helper()
	a, err := l.send(method, user, window)
	check(t, err)
	return a
}

// checkAnswers follows a user up to the limit and through a reset. The user's window begins after start.
func (l *library) checkAnswers(t *testing.T, user string, start time.Time) {
	expect := func(allowed bool, remaining string) answer {
		t.Helper()
		a := l.mustSend(t, http.MethodGet, user, time.Hour)
		if a.allowed != allowed || a.remaining != remaining && !l.noRemaining {
			t.Fatalf("%s: got %+v, want allowed %v and %s remaining", user, a, allowed, remaining)
		}
		return a
	}
	expect(true, "1")
	expect(true, "0")
	got, want := expect(false, "0").retryAfter, time.Hour
	if l.refills {
		want /= limit
	}
	const rounding = 3 * time.Second
	if got > want+rounding || got < want-time.Since(start)-rounding {
		t.Errorf("%s: retry after %v, want about %v", user, got, want)
	}
	if !l.noReset {
		l.mustSend(t, http.MethodDelete, user, time.Hour)
		expect(true, "1")
	}
}

func (l *library) checkWindowEnds(t *testing.T) {
	allowed := func() bool { return l.mustSend(t, http.MethodGet, "hasty", time.Second).allowed }
	eventually(t, "the user is refused", func() bool { return !allowed() })
	eventually(t, "the user is allowed again", allowed)
}
