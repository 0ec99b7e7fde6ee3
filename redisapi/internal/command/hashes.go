package command

import "strconv"

// HGET key field
func hget(c *call) { c.replyFound(c.load(hash).get(c.next())) }

// HMGET key field...
func hmget(c *call) {
	s := c.load(hash)
	c.w.Array(len(c.rest))
	for c.more() {
		c.replyFound(s.get(c.next()))
	}
}

// HGETALL key
func hgetall(c *call) {
	s := c.load(hash)
	c.w.Map(len(s.entries))
	for _, e := range s.entries {
		c.w.Bulk(e.name)
		c.w.Bulk(e.value)
	}
}

// HKEYS key
func hkeys(c *call) { c.replyNames(c.load(hash).entries) }

// HVALS key
func hvals(c *call) {
	s := c.load(hash)
	c.w.Array(len(s.entries))
	for _, e := range s.entries {
		c.w.Bulk(e.value)
	}
}

// HEXISTS key field
func hexists(c *call) {
	_, found := c.load(hash).find(c.next())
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
	s := c.load(hash)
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
	s := c.load(hash)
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
	s := c.load(hash)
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
	s := c.load(hash)
	old := c.long(orZero(s.get(field)), "ERR hash value is not a float")
	sum := c.sumOfLongs(old, x)
	s.put(field, sum)
	c.store(s.entries)
	c.w.Bulk(sum)
}
