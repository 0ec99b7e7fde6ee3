package process

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/proctest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// slowLimits hardly refill during a test, so a key that starts empty is denied. Each allows five requests or more.
var slowLimits = []string{
	"--limit", "daily=1000/d",
	"--limit", "login=5/10min,algorithm=sliding_log,fallback=wait",
	"--limit", "day=1000/d,algorithm=fixed_window,calendar=day,fallback=wait",
}

// newcomers sends new users to each of slowLimits while a fault runs, and until 100 more of them were allowed.
// Nobody may get 429. newcomers returns the answers of the limit with the default fallback.
func newcomers(t *testing.T, servers []*server, fault func()) *answers {
	t.Helper()
	all := map[string]*answers{}
	for _, limit := range []string{"daily", "login", "day"} {
		a, stop := keepRequesting(t, servers, limit, newUser)
		defer stop()
		all[limit] = a
	}
	fault()
	for limit, a := range all {
		before := a.allowed.Load()
		for n := range int64(100) { // one wait for all of them would demand a rate
			wait(t, "a new user of "+limit, func() bool { return a.allowed.Load() > before+n || a.denied.Load() > 0 })
		}
		if t.Logf("%s: %v", limit, a); a.denied.Load() > 0 {
			t.Errorf("%s: new users got 429", limit)
		}
	}
	return all["daily"]
}

// logins lets 12 users try to log in, at the servers in turn. Every try must end as wanted.
func logins(t *testing.T, servers []*server, tries int, want bool) {
	t.Helper()
	for try := range tries {
		for user := range 12 {
			if d := servers[(user+try)%len(servers)].decided("login", fmt.Sprint("user-", user)); d.OK != want {
				t.Errorf("login %d of user %d: %+v", try+1, user, d)
			}
		}
	}
}

// Requests come from the first moment. They get 503 until the node is ready, and then the whole limit.
func TestNoFalseDenialsAtAColdStart(t *testing.T) {
	scale.SkipIfSmall(t)
	besideOthers(t)
	ports, begin := proctest.Addresses(t, 6), time.Now()
	var servers []*server
	for i := range 3 {
		s := launch(t, append([]string{"--node", fmt.Sprint("n", i+1), "--bind", ports[i], "--http", ports[3+i],
			"--join", strings.Join(ports[:3], ","), "--limit", "api=20/s"}, slowLimits...)...)
		s.http = ports[3+i]
		servers = append(servers, s)
	}
	regulars, stop := keepRequesting(t, servers, "api", func(n int64) string { return fmt.Sprint("user-", n%18) })
	newcomers(t, servers, func() {
		for _, s := range servers {
			s.waitReady()
		}
		t.Logf("all are ready after %v", time.Since(begin).Round(time.Millisecond))
	})
	stop()
	if t.Logf("18 users: %v", regulars); regulars.denied.Load() > 0 || regulars.allowed.Load() == 0 {
		t.Error("users within their limit were denied")
	}
	logins(t, servers, 5, true)
	logins(t, servers, 1, false)
}

// sleep lets real time pass. Use it for the length of a fault, never to wait for a result.
func sleep(d time.Duration) { <-time.After(d) }
