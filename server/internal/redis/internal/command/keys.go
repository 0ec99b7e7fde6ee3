package command

import (
	"fmt"
	"math"
	"strconv"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

// timeUnit is one of the four ways to name an expiry.
type timeUnit struct {
	option   string
	ms       int64
	absolute bool
}

var (
	seconds     = &timeUnit{"ex", 1000, false}
	millis      = &timeUnit{"px", 1, false}
	unixSeconds = &timeUnit{"exat", 1000, true}
	unixMillis  = &timeUnit{"pxat", 1, true}
)

// expiry is an option such as "EX 60". The unit is nil if no such option was given.
type expiry struct {
	unit   *timeUnit
	amount []byte
}

// acceptExpiry takes an expiry if one comes next. A repeated expiry must have the same unit.
func (a *arguments) acceptExpiry(e *expiry) bool {
	for _, unit := range [...]*timeUnit{seconds, millis, unixSeconds, unixMillis} {
		if e.unit != nil && e.unit != unit {
			continue
		}
		if a.accept(unit.option) {
			e.unit = unit
			e.amount = a.next()
			return true
		}
	}
	return false
}

// deadline returns the time of an expiry option in Unix ms, or 0 without the option.
func (c *call) deadline(e expiry) int64 {
	if e.unit == nil {
		return 0
	}
	amount := c.integer(e.amount, errInteger)
	c.checkTime(amount > 0)
	return c.toUnixMillis(amount, e.unit)
}

func (c *call) toUnixMillis(amount int64, unit *timeUnit) int64 {
	ms := amount * unit.ms
	productFits := ms/unit.ms == amount
	c.checkTime(productFits && !overflows(ms, c.origin(unit)))
	return ms + c.origin(unit)
}

// origin is the time from which a unit counts, in Unix ms.
func (c *call) origin(unit *timeUnit) int64 {
	if unit.absolute {
		return 0
	}
	return c.now()
}

func (c *call) checkTime(valid bool) {
	if !valid {
		c.fail("ERR invalid expire time in '" + c.command + "' command")
	}
}

// expireOptions are the conditions of EXPIRE: the key has no expiry, has one, an earlier one, a later one.
type expireOptions struct{ nx, xx, gt, lt bool }

func (o *expireOptions) read(a *arguments) {
	for a.more() {
		switch {
		case a.flag("nx", &o.nx):
		case a.flag("xx", &o.xx):
		case a.flag("gt", &o.gt):
		case a.flag("lt", &o.lt):
		default:
			a.fail(fmt.Sprintf("ERR Unsupported option %.128s", a.next()))
		}
	}
	otherCondition := o.xx || o.gt || o.lt
	a.failIf(o.nx && otherCondition, "ERR NX and XX, GT or LT options at the same time are not compatible")
	a.failIf(o.gt && o.lt, "ERR GT and LT options at the same time are not compatible")
}

// allow says whether the expiry may change from old to wanted. An old of 0 means "never", which is the latest.
func (o *expireOptions) allow(old, wanted int64) bool {
	switch {
	case old == 0:
		return !o.xx && !o.gt
	case o.nx:
		return false
	case o.gt:
		return wanted > old
	case o.lt:
		return wanted < old
	}
	return true
}

// EXPIRE key time [NX | XX] [GT | LT]
func expire(unit *timeUnit) func(*call) {
	return func(c *call) {
		amount := c.next()
		var o expireOptions
		o.read(&c.arguments)
		expires := c.toUnixMillis(c.integer(amount, errInteger), unit)

		v, found := c.getAny()
		changes := found && o.allow(v.Expires, expires)
		if changes {
			c.setUntil(v, expires)
		}
		c.replyFlag(changes)
	}
}

// TTL key
func ttl(unit *timeUnit) func(*call) {
	return func(c *call) {
		switch v, found := c.getAny(); {
		case !found:
			c.w.Int(-2)
		case v.Expires == 0:
			c.w.Int(-1)
		default:
			half := unit.ms / 2 // to round to the nearest
			left := min(v.Expires-c.origin(unit), math.MaxInt64-half)
			c.w.Int((left + half) / unit.ms)
		}
	}
}

// PERSIST key
func persist(c *call) {
	v, _ := c.getAny() // a missing key has no expiry
	hadOne := c.dropExpiry(v)
	c.replyFlag(hadOne)
}

func (c *call) dropExpiry(v keyspace.Value) (hadOne bool) {
	if v.Expires == 0 {
		return false
	}
	v.Expires = 0
	c.set(v)
	return true
}

// DEL key...
func del(c *call) {
	n := 0
	for _, key := range c.rest {
		if c.tx.Delete(view(key)) {
			n++
		}
	}
	c.replyCount(n)
}

// EXISTS key...
func exists(c *call) {
	n := 0
	for _, key := range c.rest {
		if _, found := c.tx.Get(view(key)); found {
			n++
		}
	}
	c.replyCount(n)
}

// RENAME key newkey
func rename(c *call) {
	v, found := c.getAny()
	c.failIf(!found, errNoKey)
	c.move(v, view(c.next()))
	c.w.Status("OK")
}

// RENAMENX key newkey
func renamenx(c *call) {
	target := view(c.next())
	_, taken := c.tx.Get(target)
	v, found := c.getAny()
	c.failIf(!found, errNoKey)
	if !taken {
		c.move(v, target)
	}
	c.replyFlag(!taken)
}

// move stores the key's value v under another key.
func (c *call) move(v keyspace.Value, target string) {
	if v.Kind&keyspace.HasParts != 0 {
		c.open(kindOf(v)).rename(target)
		return
	}
	c.delete()
	c.key = target
	c.set(v)
}

var kindNames = map[byte]string{keyspace.String: "string", hash: "hash", list: "list", sortedSet: "zset"}

// TYPE key
func typeOf(c *call) {
	if v, found := c.getAny(); found {
		c.w.Status(kindNames[kindOf(v)])
	} else {
		c.w.Status("none")
	}
}

// TIME
func timeCommand(c *call) {
	micros := c.tx.Now() / 1e3
	c.w.Array(2)
	c.w.Bulk(c.digits(micros / 1e6))
	c.w.Bulk(c.digits(micros % 1e6))
}

// digits formats n. The result is valid until c.scratch is used again.
func (c *call) digits(n int64) []byte {
	c.scratch = strconv.AppendInt(c.scratch[:0], n, 10)
	return c.scratch
}
