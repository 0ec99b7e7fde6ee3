package redis

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

const (
	pace     = 50 * time.Millisecond // between the requests of one user
	failOver = 3 * time.Second
)

// limiter is a way to limit a key to so many requests in a day. decided is false after an error.
type limiter func(c *client, key string, limit int) (allowed, decided bool)

var limiters = map[string]limiter{
	"INCR": func(c *client, key string, limit int) (bool, bool) {
		n, err := strconv.Atoi(c.send("INCR "+key, "EXPIRE "+key+" 86400 NX")[0])
		return n <= limit, err == nil
	},
	"MULTI": func(c *client, key string, limit int) (bool, bool) {
		var n int
		_, err := fmt.Sscanf(c.send("MULTI", "INCR "+key, "EXPIRE "+key+" 86400", "EXEC")[3], "[%d 1]", &n)
		return n <= limit, err == nil
	},
	"EVAL": func(c *client, key string, limit int) (bool, bool) {
		n, err := strconv.Atoi(c.do("EVAL " + incr + " 1 " + key))
		return n <= limit, err == nil
	},
	"INCREX": func(c *client, key string, limit int) (bool, bool) {
		reply := c.do(fmt.Sprintf("INCREX %s UBOUND %d EX 86400 ENX", key, limit))
		return strings.HasSuffix(reply, " 1]"), reply[0] == '['
	},
	"CL.THROTTLE": func(c *client, key string, limit int) (bool, bool) {
		reply := c.do(fmt.Sprintf("CL.THROTTLE %s %d 1 3600", key, limit-1))
		return strings.HasPrefix(reply, "[0"), reply[0] == '['
	},
}

// user asks the nodes in turn for one key.
type user struct {
	key             string
	limit           int
	allowed, denied int
	longestWait     time.Duration // between two decisions
}

func (u *user) run(r *ports, ask limiter, done *atomic.Bool) {
	last := time.Now()
	for turn := 0; !done.Load(); turn++ {
		c := r.dial(turn % 3)
		allowed, decided := ask(c, u.key, u.limit)
		c.Close()
		u.longestWait = max(u.longestWait, time.Since(last))
		switch {
		case decided && allowed:
			u.allowed++
			last = time.Now()
		case decided:
			u.denied++
			last = time.Now()
		}
		time.Sleep(pace)
	}
}

// underLoad runs a fault while greedy users go beyond their limits and compliant users stay far below theirs.
// A greedy user must get its limit, give or take slack.
func underLoad(r *ports, slack int, fault func()) {
	const greedy, compliant = 100, 10000
	var users []*user
	var done atomic.Bool
	var running sync.WaitGroup
	defer done.Store(true)
	const keys = 2 // of each limiter
	for name, ask := range limiters {
		for i := range keys {
			u := &user{key: fmt.Sprint(name, ":", i), limit: []int{greedy, compliant}[i%2]}
			users = append(users, u)
			running.Go(func() { u.run(r, ask, &done) })
		}
	}
	time.Sleep(2 * time.Second)
	fault()
	done.Store(true)
	running.Wait()
	for _, u := range users {
		switch {
		case u.allowed > u.limit+slack:
			r.t.Errorf("more than the limit: %+v", *u)
		case u.denied > 0 && u.allowed < u.limit-slack, u.longestWait > failOver:
			r.t.Errorf("denied within the limit: %+v", *u)
		case u.limit == greedy && u.denied == 0:
			r.t.Errorf("the limit was never reached: %+v", *u)
		}
	}
}

func TestKillLosesAtMostTheLastTick(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, Config{}, func(r *ports) {
		const requestsInATick = int(100*time.Millisecond/pace) + 1
		underLoad(r, requestsInATick, func() {
			r.kill(r.owner())
			time.Sleep(10 * time.Second)
		})
	})
}

func TestRollingRestartLosesNothing(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, Config{}, func(r *ports) {
		underLoad(r, 0, r.restartAll)
	})
}

func TestNodeThatIsCutOffGivesNoNumbers(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		c := r.dial(0)
		c.expect("INCR a -> 1\nINCR b -> 1\nINCR c -> 1")
		time.Sleep(time.Second)
		r.nodes.Net.Isolate(testnode.Addr(1))
		time.Sleep(5 * time.Second)
		c.expect(`
			INCR a -> TRYAGAIN...
			INCREX b UBOUND 5 EX 60 ENX -> TRYAGAIN...
			CL.THROTTLE t 9 1 60 -> TRYAGAIN...
			MGET a b c -> TRYAGAIN...
			MULTI -> OK
			INCR c -> QUEUED
			EXEC -> TRYAGAIN...
			PING -> PONG`)
		if stats := r.server(0).snapshot(); stats.Errors["TRYAGAIN"] != 5 || stats.Commands != 11 {
			t.Errorf("the port counts %+v", stats)
		}
		r.nodes.Net.Heal()
		r.waitForAll()
		c.expect("MGET a b c -> [1 1 1]")
	})
}

func TestThrottleWaitsWhileItsNodeJoins(t *testing.T) {
	inCluster(t, 3, Config{}, func(r *ports) {
		r.kill(2)
		time.Sleep(10 * time.Second)
		r.start(2)
		began := time.Now()
		if got := r.dial(2).do("CL.THROTTLE k 9 1 60"); got[0] != '[' && time.Since(began) < time.Second {
			t.Errorf("after %v: %s", time.Since(began), got)
		}
	})
}

func TestPanicEndsOnlyItsCommand(t *testing.T) {
	decr := table["decr"].atOwner
	defer func() { table["decr"].atOwner = decr }()
	table["decr"].atOwner = func(r *runner, args [][]byte) {
		decr(r, args)
		panic("a bug")
	}
	inCluster(t, 1, Config{}, func(r *ports) {
		r.dial(0).expect("INCR k -> 1\nDECR k -> ERR internal error...\nINCR k -> 2")
		if n := r.server(0).node.Inspect().FullStats().Panics; n != 1 {
			t.Errorf("%d panics are counted, want 1", n)
		}
	})
}
