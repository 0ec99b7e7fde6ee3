package command

import (
	"math"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

// GET key
func get(c *call) {
	v, found := c.get(keyspace.String)
	c.replyFound(v.Data, found)
}

// MGET key...
func mget(c *call) {
	c.w.Array(len(c.rest))
	for c.more() {
		v, found := c.tx.Get(view(c.next()))
		c.replyFound(v.Data, found && v.Kind == keyspace.String)
	}
}

// GETDEL key
func getdel(c *call) {
	get(c)
	c.delete()
}

// GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST]
func getex(c *call) {
	var e expiry
	var persist bool
	for c.more() {
		switch {
		case c.acceptExpiry(&e):
		case c.flag("persist", &persist):
		default:
			c.fail(errSyntax)
		}
	}
	c.failIf(persist && e.unit != nil, errSyntax)
	v, found := c.get(keyspace.String)
	c.replyFound(v.Data, found)
	if found && e.unit != nil {
		c.setUntil(v, c.deadline(e))
	} else if persist {
		c.dropExpiry(v)
	}
}

// GETSET key value
func getset(c *call) {
	get(c)
	c.set(keyspace.Value{Data: c.next()})
}

// setOptions are the arguments of SET after the value.
type setOptions struct {
	expiry                  expiry
	nx, xx, getOld, keepTTL bool
}

func (o *setOptions) read(a *arguments) {
	for a.more() {
		switch {
		case a.acceptExpiry(&o.expiry):
		case a.flag("keepttl", &o.keepTTL):
		case a.flag("nx", &o.nx):
		case a.flag("xx", &o.xx):
		case a.flag("get", &o.getOld):
		default:
			a.fail(errSyntax)
		}
	}
	a.failIf(o.nx && o.xx, errSyntax)
	a.failIf(o.keepTTL && o.expiry.unit != nil, errSyntax)
}

// rejects applies the options NX, which wants something new, and XX, which wants something that exists.
func rejects(nx, xx, found bool) bool {
	if found {
		return nx
	}
	return xx
}

// SET key value [NX | XX] [GET] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]
func set(c *call) {
	v := keyspace.Value{Data: c.next()}
	var o setOptions
	o.read(&c.arguments)
	expires := c.deadline(o.expiry)

	old, found := c.getAny()
	rejected := rejects(o.nx, o.xx, found)
	switch {
	case o.getOld:
		get(c)
	case rejected:
		c.w.Null()
	default:
		c.w.Status("OK")
	}
	if o.keepTTL && found {
		v.Expires = old.Expires
	}
	switch {
	case rejected:
	case expires != 0:
		c.setUntil(v, expires)
	default:
		c.set(v)
	}
}

// SETEX key time value
func setex(unit *timeUnit) func(*call) {
	return func(c *call) {
		expires := c.deadline(expiry{unit, c.next()})
		c.setUntil(keyspace.Value{Data: c.next()}, expires)
		c.w.Status("OK")
	}
}

// SETNX key value
func setnx(c *call) {
	_, found := c.getAny()
	if !found {
		c.set(keyspace.Value{Data: c.next()})
	}
	c.replyFlag(!found)
}

// MSET key value [key value]...
func mset(c *call) {
	c.checkArity(len(c.rest)%2 == 0)
	for c.more() {
		c.key = view(c.next())
		c.set(keyspace.Value{Data: c.next()})
	}
	c.w.Status("OK")
}

func (c *call) incrBy(n int64) {
	v, found := c.get(keyspace.String)
	old := c.integer(orZero(v.Data, found), errInteger)
	sum := c.sum(old, n)
	v.Data = c.digits(sum)
	c.set(v)
	c.w.Int(sum)
}

// DECRBY key n
func decrby(c *call) {
	n := c.nextInt()
	c.failIf(n == math.MinInt64, "ERR decrement would overflow")
	c.incrBy(-n)
}

// INCRBYFLOAT key x
func incrbyfloat(c *call) {
	v, found := c.get(keyspace.String)
	old := c.long(orZero(v.Data, found), errFloat)
	x := c.long(c.next(), errFloat)
	v.Data = c.sumOfLongs(old, x)
	c.set(v)
	c.w.Bulk(v.Data)
}
