package clients

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/jatah-io/jatah/internal/proc"
)

func TestUnmodifiedClients(t *testing.T) {
	c := startCluster(t, buildNode(t))
	start := time.Now()
	var forFaults []*library
	for _, l := range startLibraries(t, c.fronts) {
		if l.addresses != nil {
			forFaults = append(forFaults, l)
		}
		t.Run(l.name, func(t *testing.T) {
			if l.addresses == nil {
				t.Skip("not installed")
			}
			for user := range 6 { // so that users begin at different nodes
				l.checkAnswers(t, fmt.Sprint("calm", user), start)
			}
			l.checkWindowEnds(t)
			if l.database != 0 {
				l.checkDatabase(t, c)
			}
		})
	}
	c.checkNoFailedCalls(t)
	t.Run("faults", func(t *testing.T) { checkFaults(t, c, forFaults) })
}

func (c *cluster) checkNoFailedCalls(t *testing.T) {
	var report json.RawMessage
	check(t, proc.GetJSON(t.Context(), "http://"+c.http[0]+"/v1/doctor", &report))
	if bytes.Contains(report, []byte("Failed calls")) {
		t.Errorf("a library has sent a command that the port lacks: %s", report)
	}
}

// checkDatabase looks for the library's keys in its own database, and in database 0.
func (l *library) checkDatabase(t *testing.T, c *cluster) {
	for _, database := range []int{0, l.database} {
		port := redis.NewClient(&redis.Options{Addr: c.redis[0], DB: database})
		keys, err := port.Keys(t.Context(), "*"+l.name+"*").Result()
		check(t, errors.Join(err, port.Close()))
		if found := len(keys) > 0; found != (database == l.database) {
			t.Errorf("database %d has the keys %q", database, keys)
		}
	}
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
		wrongBalance := a.remaining != remaining && !l.noRemaining
		if a.allowed != allowed || wrongBalance {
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
	eventually(t, "the user is denied", func() bool { return !allowed() })
	eventually(t, "the user is allowed again", allowed)
}
