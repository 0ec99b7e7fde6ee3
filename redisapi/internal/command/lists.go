package command

import (
	"bytes"
	"math"
	"slices"
)

// LPUSH or RPUSH key element...
func push(dir direction) func(*call) {
	return func(c *call) {
		s := c.load(list)
		added := make([]entry, len(c.rest))
		for i, element := range c.rest {
			added[i].name = element
		}
		at := len(s.entries)
		if dir == fromStart {
			slices.Reverse(added)
			at = 0
		}
		s.entries = slices.Insert(s.entries, at, added...)
		c.store(s.entries)
		c.replyCount(len(s.entries))
	}
}

// LPOP or RPOP key [count]
func pop(dir direction) func(*call) {
	return func(c *call) {
		c.checkArity(len(c.rest) <= 1)
		count, hasCount := c.optionalCount()
		s := c.load(list)
		taken, left := s.pop(count, dir)
		switch {
		case len(s.entries) == 0 && hasCount:
			c.w.NullArray()
		case len(s.entries) == 0:
			c.w.Null()
		case hasCount:
			c.replyNames(taken)
		default:
			c.w.Bulk(taken[0].name)
		}
		c.store(left)
	}
}

// nextElement takes a position, and returns the element there or nil.
// Like Redis, it does not read the position if the list is missing.
func (c *call) nextElement(s *collection) *entry {
	if len(s.entries) == 0 {
		return nil
	}
	if i := s.position(c.nextInt()); 0 <= i && i < int64(len(s.entries)) {
		return &s.entries[i]
	}
	return nil
}

// LINDEX key position
func lindex(c *call) {
	if e := c.nextElement(c.load(list)); e != nil {
		c.w.Bulk(e.name)
	} else {
		c.w.Null()
	}
}

// LSET key position element
func lset(c *call) {
	s := c.load(list)
	c.failIf(len(s.entries) == 0, errNoKey)
	e := c.nextElement(s)
	if c.failIf(e == nil, "ERR index out of range") {
		return
	}
	e.name = c.next()
	c.store(s.entries)
	c.w.Status("OK")
}

// LRANGE key first last
func lrange(c *call) { c.replyNames(c.listRange()) }

// LTRIM key first last
func ltrim(c *call) {
	c.store(c.listRange())
	c.w.Status("OK")
}

func (c *call) listRange() []entry {
	first := c.nextInt()
	last := c.nextInt()
	s := c.load(list)
	from, to := s.span(first, last)
	return s.entries[from:to]
}

// LREM key count element
//
// A negative count removes from the end. A count of 0 removes every match.
func lrem(c *call) {
	count := c.nextInt()
	element := c.next()
	c.failIf(count == math.MinInt64,
		"ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
	entries := c.load(list).entries
	if count < 0 {
		slices.Reverse(entries)
	}
	left := entries[:0]
	var removed int64
	for _, e := range entries {
		mayRemove := count == 0 || removed < max(count, -count)
		if mayRemove && bytes.Equal(e.name, element) {
			removed++
		} else {
			left = append(left, e)
		}
	}
	if count < 0 {
		slices.Reverse(left)
	}
	c.store(left)
	c.w.Int(removed)
}
