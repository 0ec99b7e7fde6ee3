package command

import (
	"bytes"
	"math"
	"slices"
)

// LPUSH or RPUSH key element...
func push(dir direction) func(*call) {
	return func(c *call) {
		s := c.open(list)
		for _, element := range c.rest {
			var at place
			if dir == fromEnd {
				at = s.ranks.end()
			}
			s.ranks.insert(at, entry{name: element})
		}
		c.replyCount(s.ranks.count)
		s.store()
	}
}

// LPOP or RPOP key [count]
func pop(dir direction) func(*call) {
	return func(c *call) {
		c.checkArity(len(c.rest) <= 1)
		count, hasCount := c.optionalCount()
		s := c.open(list)
		missing := s.ranks.count == 0
		taken := s.pop(count, dir)
		switch {
		case missing && hasCount:
			c.w.NullArray()
		case missing:
			c.w.Null()
		case hasCount:
			c.replyNames(taken)
		case len(taken) > 0: // or else the command has failed
			c.w.Bulk(taken[0].name)
		}
	}
}

// nextElement takes a position, and returns the place of the element there.
// Like Redis, it does not read the position if the list is missing.
func (c *call) nextElement(q *sequence) (at place, found bool) {
	if q.count == 0 {
		return place{}, false
	}
	if i := q.position(c.nextInt()); 0 <= i && i < int64(q.count) {
		return q.placeOf(int(i)), true
	}
	return place{}, false
}

// LINDEX key position
func lindex(c *call) {
	q := &c.open(list).ranks
	if at, found := c.nextElement(q); found {
		c.w.Bulk(q.at(at).name)
	} else {
		c.w.Null()
	}
}

// LSET key position element
func lset(c *call) {
	s := c.open(list)
	c.failIf(s.ranks.count == 0, errNoKey)
	at, found := c.nextElement(&s.ranks)
	if c.failIf(!found, "ERR index out of range") {
		return
	}
	s.ranks.replace(at, entry{name: c.next()})
	s.store()
	c.w.Status("OK")
}

// LRANGE key first last
func lrange(c *call) {
	s, from, to := c.listRange()
	c.replyNames(s.ranks.slice(from, to))
}

// LTRIM key first last
func ltrim(c *call) {
	s, from, to := c.listRange()
	if to-from < s.ranks.count {
		s.removeRanks(to, s.ranks.count)
		s.removeRanks(0, from)
		s.store()
	}
	c.w.Status("OK")
}

func (c *call) listRange() (s *paged, from, to int) {
	first := c.nextInt()
	last := c.nextInt()
	s = c.open(list)
	from, to = s.ranks.span(first, last)
	return s, from, to
}

// LREM key count element
//
// A negative count removes from the end. A count of 0 removes every match.
func lrem(c *call) {
	count := c.nextInt()
	element := c.next()
	c.failIf(count == math.MinInt64,
		"ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
	most := max(count, -count)
	if count == 0 {
		most = math.MaxInt64
	}
	s := c.open(list)
	q := &s.ranks
	var removed int64
	for n := 0; n < len(q.pages) && removed < most; n++ {
		i := n
		if count < 0 {
			i = len(q.pages) - 1 - n
		}
		left := without(q.entries(i), element, most-removed, count < 0)
		if gone := q.pages[i].count - len(left); gone > 0 {
			removed += int64(gone)
			q.setEntries(i, left, sizeOf(left...))
		}
	}
	q.dropEmptyPages()
	s.store()
	c.w.Int(removed)
}

// without removes up to so many entries with a name, beginning at one end.
func without(entries []entry, name []byte, most int64, dir direction) []entry {
	if dir == fromEnd {
		slices.Reverse(entries)
	}
	left := entries[:0]
	for _, e := range entries {
		if most > 0 && bytes.Equal(e.name, name) {
			most--
		} else {
			left = append(left, e)
		}
	}
	if dir == fromEnd {
		slices.Reverse(left)
	}
	return left
}
