package command

import (
	"math"
	"time"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

// longestRefill is 73 years, in ns. It keeps the time at which a bucket is full within an int64.
const longestRefill = math.MaxInt64 / 4

// throttleArgs are the arguments of CL.THROTTLE after the key.
type throttleArgs struct {
	capacity int64 // max_burst + 1
	interval int64 // between two tokens, in ns; rounded down, as in redis-cell
	quantity int64
}

func (t *throttleArgs) read(a *arguments) {
	a.checkArity(len(a.rest) <= 4)
	maxBurst, count, period := a.nextInt(), a.nextInt(), a.nextInt()
	t.quantity = 1
	if a.more() {
		t.quantity = a.nextInt()
	}
	a.failIf(min(maxBurst, period, t.quantity) < 0 || count < 1, errInteger)
	a.failIf(period > longestRefill/int64(time.Second), errInteger)
	a.failIf(period == 0, "ERR zero rates are not supported")
	a.failIf(count > period*int64(time.Second), "ERR the rate is above one token per nanosecond: use a larger unit")
	if a.failed() {
		return
	}
	t.interval = period * int64(time.Second) / count
	a.failIf(maxBurst >= longestRefill/t.interval, errInteger)
	t.capacity = maxBurst + 1
}

// CL.THROTTLE key max_burst count period [quantity]
//
// This is the GCRA of redis-cell. The key holds the time at which the bucket is full, in Unix ns, and expires then.
func throttle(c *call) {
	var t throttleArgs
	t.read(&c.arguments)
	v, found := c.get(keyspace.String)
	fullAt := c.integer(orZero(v.Data, found), errInteger)
	if c.failed() {
		return
	}
	now := c.tx.Now()
	untilFull := max(now, fullAt) - now
	limited, retryAfter := true, int64(-1)
	if t.quantity <= t.capacity { // otherwise no wait is long enough
		wait := untilFull - (t.capacity-t.quantity)*t.interval
		if limited = wait > 0; limited {
			retryAfter = wholeSeconds(wait)
		}
	}
	if !limited && t.quantity > 0 {
		untilFull += t.quantity * t.interval
		v.Data = c.digits(now + untilFull)
		c.setUntil(v, (now+untilFull)/1e6+1)
	}
	c.w.Array(5)
	c.replyFlag(limited)
	c.w.Int(t.capacity)
	c.w.Int(max(0, t.capacity*t.interval-untilFull) / t.interval)
	c.w.Int(retryAfter)
	c.w.Int(wholeSeconds(untilFull))
}

// wholeSeconds rounds as redis-cell does: up, but a remainder below one millisecond does not count.
func wholeSeconds(ns int64) int64 { return (ns/1e6 + 999) / 1000 }
