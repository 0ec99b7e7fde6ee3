package command

import (
	"slices"
	"strconv"
)

// HGET key field
func hget(c *call) { c.replyFound(c.load().get(c.next())) }

// HMGET key field...
func hmget(c *call) {
	s := c.load()
	c.w.Array(len(c.rest))
	for c.more() {
		c.replyFound(s.get(c.next()))
	}
}

// HGETALL key
func hgetall(c *call) {
	s := c.load()
	c.w.Map(len(s.entries))
	for _, e := range s.entries {
		c.w.Bulk(e.name)
		c.w.Bulk(e.value)
	}
}

// HKEYS key
func hkeys(c *call) { c.replyNames(c.load().entries) }

// HVALS key
func hvals(c *call) {
	s := c.load()
	c.w.Array(len(s.entries))
	for _, e := range s.entries {
		c.w.Bulk(e.value)
	}
}

// HEXISTS key field
func hexists(c *call) {
	_, found := c.load().find(c.next())
	c.replyFlag(found)
}

// HSET key field value [field value]...
func hset(c *call) { c.replyCount(c.putFields()) }

// HMSET key field value [field value]...
func hmset(c *call) {
	c.putFields()
	c.w.Status("OK")
}

func (c *call) putFields() (added int) {
	c.checkArity(len(c.rest)%2 == 0)
	s := c.load()
	before := len(s.entries)
	for c.more() {
		field := c.next()
		s.put(field, c.next())
	}
	c.store(s.entries)
	return len(s.entries) - before
}

// HSETNX key field value
func hsetnx(c *call) {
	s := c.load()
	field := c.next()
	_, found := s.find(field)
	if !found {
		s.put(field, c.next())
		c.store(s.entries)
	}
	c.replyFlag(!found)
}

// HINCRBY key field n
func hincrby(c *call) {
	field := c.next()
	n := c.nextInt()
	s := c.load()
	old := c.integer(orZero(s.get(field)), "ERR hash value is not an integer")
	sum := c.sum(old, n)
	s.put(field, strconv.AppendInt(nil, sum, 10))
	c.store(s.entries)
	c.w.Int(sum)
}

// HINCRBYFLOAT key field x
func hincrbyfloat(c *call) {
	field := c.next()
	x := c.long(c.next(), errFloat)
	c.failIf(x.IsInf(), "ERR value is NaN or Infinity")
	s := c.load()
	old := c.long(orZero(s.get(field)), "ERR hash value is not a float")
	sum := c.sumOfLongs(old, x)
	s.put(field, sum)
	c.store(s.entries)
	c.w.Bulk(sum)
}

// HLEN key
func hlen(c *call) { c.replyCount(len(c.load().entries)) }

// HDEL key field...
func hdel(c *call) {
	names := make(map[string]bool)
	for _, name := range c.rest {
		names[view(name)] = true
	}
	entries := c.load().entries
	left := slices.DeleteFunc(entries, func(e entry) bool { return names[view(e.name)] })
	c.store(left)
	c.replyCount(len(entries) - len(left))
}
