package redis

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/kv"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

func throttleKeys(args [][]byte) ([][]byte, string) {
	switch {
	case len(args) > 6:
		return nil, errArity("cl.throttle")
	case len(args[1]) > keyspace.MaxKey:
		return nil, fmt.Sprintf("ERR the key is longer than %d bytes: use a hash of it", keyspace.MaxKey)
	}
	return args[1:2], ""
}

// throttleArgs are the numbers of CL.THROTTLE key max_burst count period [quantity].
type throttleArgs struct {
	burst    int64 // max_burst + 1
	count    int64
	period   time.Duration
	quantity int64
}

func parseThrottle(args [][]byte) (t throttleArgs, errorText string) {
	numbers := [4]int64{0, 0, 0, 1} // the quantity is 1 by default
	for i, arg := range args[2:] {
		n, ok := resp.ParseInt(arg)
		if !ok || n < 0 {
			return t, errInteger
		}
		numbers[i] = n
	}
	maxBurst := numbers[0]
	count := numbers[1]
	seconds := numbers[2]
	overflows := maxBurst == math.MaxInt64 || seconds > int64(math.MaxInt64/time.Second)
	switch {
	case overflows || count == 0:
		return t, errInteger
	case seconds == 0:
		return t, "ERR zero rates are not supported"
	}
	period := time.Duration(seconds) * time.Second
	return throttleArgs{burst: maxBurst + 1, count: count, period: period, quantity: numbers[3]}, ""
}

// throttle decides CL.THROTTLE as a take of a token bucket.
func (c *conn) throttle(args [][]byte) {
	t, text := parseThrottle(args)
	if text != "" {
		c.fail(text)
		return
	}
	limit, err := c.server.node.Engine().Throttle(t.burst, t.count, t.period, c.server.cfg.Strict)
	if err != nil {
		c.fail(errEngine(err))
		return
	}
	// Two takes in flight could be reordered by packet loss. The first may also return a grant that serves the second.
	key := kv.ThrottleKey(c.db, view(args[1]))
	slot := c.server.slotOf(args[1])
	p := &c.pipeline
	if p.delaysThrottle(slot, key) || len(p.gaps) == maxGaps {
		c.drain()
	}
	var d hybrid.Decision
	if t.quantity > t.burst { // it never passes, but the reply describes the key
		d = limit.Take(context.Background(), key, 0)
		d.OK = false
		d.RetryAfter = bucket.Never
	} else {
		c.server.values.WaitForStart()
		if pending := limit.Begin(context.Background(), &d, key, t.quantity, hybrid.Plain); pending != nil {
			g := gap{at: len(c.out.Buf), slot: slot, keyHash: hashOf(key), limit: limit, pending: pending, burst: t.burst}
			p.gaps = append(p.gaps, g)
			return
		}
	}
	c.throttleReply(t.burst, &d)
}

func (c *conn) throttleReply(burst int64, d *hybrid.Decision) {
	if d.Err != nil {
		c.fail(errEngine(d.Err))
		return
	}
	limited := int64(0)
	retryAfter := int64(-1)
	if !d.OK {
		limited = 1
		if d.RetryAfter != bucket.Never {
			retryAfter = max(1, wholeSeconds(d.RetryAfter))
		}
	}
	c.out.Array(5)
	for _, n := range [...]int64{limited, burst, d.Remaining, retryAfter, wholeSeconds(d.ResetAfter)} {
		c.out.Int(n)
	}
}

// wholeSeconds rounds as redis-cell does: up, but a rest below one millisecond does not count.
func wholeSeconds(d time.Duration) int64 { return (d.Milliseconds() + 999) / 1000 }

// noteDeleted invalidates this node's cached CL.THROTTLE denials for the keys that a request has deleted.
func (s *Server) noteDeleted(db int, units []byte) {
	for len(units) > 0 {
		if units[0] == transactionMark {
			units = units[transactionHeader:]
		}
		args, n, _ := resp.Parse(units, nil)
		cmd := lookup(args[0])
		if cmd.flags&selects != 0 { // its transaction is the only unit of the request: see execAtOwner
			db = s.selected(db, args)
		}
		if cmd.flags&deletes != 0 {
			for _, key := range args[1:] {
				s.values.ForgetThrottle(kv.ThrottleKey(db, view(key)))
			}
		}
		units = units[n:]
	}
}
