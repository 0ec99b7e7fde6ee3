package clients

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The first two bounds leave a wide margin for a busy machine.
const (
	// A killed node may lose the changes of its last tick.
	mayLose = 2 * time.Second
	// Each request gets an answer within this time, if it is repeated after an error.
	failOver = 20 * time.Second
	// A library may have timed out within a call of this length, and sent its command again.
	slowCall = 500 * time.Millisecond
)

// attempt is one call of a library.
type attempt struct {
	start, end time.Time
	allowed    bool
	err        error
}

// span is the time from a signal to the end of the process.
type span struct{ from, to time.Time }

func timeOf(t *testing.T, end func() error) span {
	from := time.Now()
	check(t, end())
	return span{from, time.Now()}
}

func (a attempt) overlaps(s span) bool { return a.end.After(s.from) && a.start.Before(s.to) }

// crowd is the users of one library. Their windows outlast the test, so each must be allowed exactly limit times.
type crowd struct {
	*library
	users       [][]attempt
	steps       atomic.Int64
	longestWait time.Duration
	errors      int
	lastError   error
}

// checkFaults kills one node, and then restarts each node, while all libraries are in use.
func checkFaults(t *testing.T, c *cluster, libraries []*library) {
	var crowds []*crowd
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for _, l := range libraries {
		users := &crowd{library: l}
		crowds = append(crowds, users)
		running.Go(func() { users.run(ctx) })
	}

	waitForSteps(t, crowds)
	time.Sleep(mayLose) // the users so far must lose nothing
	c.ready[0].Store(false)
	kill := timeOf(t, c.processes[0].Kill)
	waitForSteps(t, crowds)
	c.start(0)
	c.waitForAll(t)
	var stops []span
	for i := range nodes {
		waitForSteps(t, crowds)
		c.ready[i].Store(false)
		stops = append(stops, timeOf(t, c.processes[i].Stop))
		c.start(i)
		c.waitForAll(t)
	}
	stop()
	running.Wait()
	for _, users := range crowds {
		users.verify(t, kill, stops)
	}
}

// waitForSteps returns when each library has answered ten more users.
func waitForSteps(t *testing.T, crowds []*crowd) {
	goals := map[*crowd]int64{}
	for _, c := range crowds {
		goals[c] = c.steps.Load() + 10
	}
	for c, goal := range goals {
		eventually(t, c.name+" answers", func() bool { return c.steps.Load() >= goal })
	}
}

// run adds a user in each step, and lets two earlier users come back. So each fault meets users who have used
// nothing, a part, and all of their limit. At the end every user asks until the first denial.
func (c *crowd) run(ctx context.Context) {
	for ctx.Err() == nil {
		newest := len(c.users)
		c.users = append(c.users, nil)
		for _, user := range []int{newest, newest / 2, newest / 3} {
			c.request(user)
		}
		c.turn++ // otherwise every new user would begin at the same node
		c.steps.Add(1)
		time.Sleep(100 * time.Millisecond)
	}
	for user := range c.users {
		for i := 0; i <= 2*limit && c.request(user); i++ {
		}
	}
}

// request repeats a request until the library allows or denies it.
func (c *crowd) request(user int) (allowed bool) {
	for first := time.Now(); c.longestWait <= failOver; time.Sleep(50 * time.Millisecond) {
		start := time.Now()
		a, err := c.send(http.MethodGet, fmt.Sprint(user), time.Hour)
		c.users[user] = append(c.users[user], attempt{start, time.Now(), a.allowed, err})
		c.longestWait = max(c.longestWait, time.Since(first))
		if err == nil {
			return a.allowed
		}
		c.errors++
		c.lastError = err
	}
	return false
}

// verify checks both promises for each user: never more than the limit, and no denial within the limit.
func (c *crowd) verify(t *testing.T, kill span, stops []span) {
	var above, below int
	for user, attempts := range c.users {
		allowed, lost, inDoubt := 0, 0, false
		for _, a := range attempts {
			// A command whose reply was lost may have counted, as with Redis.
			inDoubt = inDoubt || a.err != nil || a.end.Sub(a.start) > slowCall || a.overlaps(kill) ||
				c.piecemeal && slices.ContainsFunc(stops, a.overlaps)
			if deniedEarly := !a.allowed && allowed < limit; deniedEarly && !inDoubt {
				t.Errorf("%s: user %d was denied after %d requests, %v after the kill",
					c.name, user, allowed, a.end.Sub(kill.to))
			}
			if !a.allowed {
				continue
			}
			if allowed++; allowed > limit+lost {
				t.Errorf("%s: user %d was allowed %d times, %v after the kill",
					c.name, user, allowed, a.end.Sub(kill.to))
			}
			if a.overlaps(span{kill.from.Add(-mayLose), kill.to}) {
				lost = min(lost+1, limit)
			}
		}
		above += max(allowed-limit, 0)
		below += max(limit-allowed, 0)
	}
	if c.longestWait > failOver {
		t.Errorf("%s: a user got no answer for %v", c.name, failOver)
	}
	t.Logf("%s: %d users, %d requests too many, %d too few, longest wait %v, %d errors (last: %v)",
		c.name, len(c.users), above, below, c.longestWait.Round(time.Millisecond), c.errors, c.lastError)
}
