package command

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
)

// scoreSize is the length of an entry's value in a sorted set: a float64 in little-endian order.
const scoreSize = 8

func decodeScore(value []byte) float64 {
	return math.Float64frombits(binary.LittleEndian.Uint64(value))
}

func encodeScore(score float64) []byte {
	if score == 0 {
		score = 0 // Redis stores -0 as 0
	}
	return binary.LittleEndian.AppendUint64(nil, math.Float64bits(score))
}

func compareMembers(a, b entry) int {
	if order := cmp.Compare(decodeScore(a.value), decodeScore(b.value)); order != 0 {
		return order
	}
	return bytes.Compare(a.name, b.name)
}

// zaddOptions are the arguments of ZADD after the key.
type zaddOptions struct {
	nx, xx, gt, lt, ch, incr bool
	members                  []member
}

type member struct {
	score float64
	name  []byte
}

func (o *zaddOptions) readFlags(a *arguments) {
	for {
		switch {
		case a.flag("nx", &o.nx):
		case a.flag("xx", &o.xx):
		case a.flag("gt", &o.gt):
		case a.flag("lt", &o.lt):
		case a.flag("ch", &o.ch):
		case a.flag("incr", &o.incr):
		default:
			return
		}
	}
}

func (o *zaddOptions) read(a *arguments) {
	const errConflict = "ERR GT, LT, and/or NX options at the same time are not compatible"
	o.readFlags(a)
	a.failIf(len(a.rest) == 0 || len(a.rest)%2 != 0, errSyntax)
	a.failIf(o.nx && o.xx, "ERR XX and NX options at the same time are not compatible")
	a.failIf(o.nx && o.gt, errConflict)
	a.failIf(o.nx && o.lt, errConflict)
	a.failIf(o.gt && o.lt, errConflict)
	a.failIf(o.incr && len(a.rest) > 2, "ERR INCR option supports a single increment-element pair")
	for a.more() {
		score, outOfRange, ok := parseFloat(a.next())
		a.failIf(!ok || outOfRange, errFloat)
		o.members = append(o.members, member{score, a.next()})
	}
}

// keepsScore says that GT or LT forbids the change of a score.
func (o *zaddOptions) keepsScore(old, wanted float64) bool {
	switch {
	case o.gt:
		return wanted <= old
	case o.lt:
		return wanted >= old
	}
	return false
}

// ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member]...
//
// ZINCRBY is ZADD with INCR.
func zadd(c *call) {
	o := zaddOptions{incr: c.command == "zincrby"}
	o.read(&c.arguments)
	s := c.open(sortedSet)
	count := 0 // of new members; with CH also of changed ones
	applied := false
	for i := range o.members {
		if c.failed() {
			return
		}
		m := &o.members[i]
		known, found := s.member(m.name)
		if rejects(o.nx, o.xx, found) {
			continue
		}
		if found {
			old := decodeScore(known.value)
			if o.incr {
				m.score += old
				c.failIf(math.IsNaN(m.score), "ERR resulting score is not a number (NaN)")
			}
			if o.keepsScore(old, m.score) {
				continue
			}
			if o.ch && m.score != old {
				count++
			}
			s.removeMember(known)
		} else {
			count++
		}
		s.addMember(entry{m.name, encodeScore(m.score)})
		applied = true
	}
	s.store()
	switch {
	case !o.incr:
		c.replyCount(count)
	case applied:
		c.w.Double(o.members[0].score)
	default:
		c.w.Null()
	}
}

// ZSCORE key member
func zscore(c *call) {
	if e, found := c.open(sortedSet).member(c.next()); found {
		c.w.Double(decodeScore(e.value))
	} else {
		c.w.Null()
	}
}

// ZREM key member...
func zrem(c *call) {
	s := c.open(sortedSet)
	before := s.ranks.count
	for c.more() {
		if e, found := s.member(c.next()); found {
			s.removeMember(e)
		}
	}
	c.replyCount(before - s.ranks.count)
	s.store()
}

// ZRANK or ZREVRANK key member [WITHSCORE]
func zrank(dir direction) func(*call) {
	return func(c *call) {
		c.checkArity(len(c.rest) <= 2)
		name := c.next()
		withScore := c.accept("withscore")
		c.failIf(c.more(), errSyntax)
		s := c.open(sortedSet)
		e, found := s.member(name)
		rank := 0
		if found {
			at, _ := s.ranks.find(e, compareMembers)
			rank = s.ranks.rankOf(at)
		}
		if dir == fromEnd {
			rank = s.ranks.count - 1 - rank
		}
		switch {
		case found && withScore:
			c.w.Array(2)
			c.replyCount(rank)
			c.w.Double(decodeScore(e.value))
		case found:
			c.replyCount(rank)
		case withScore:
			c.w.NullArray()
		default:
			c.w.Null()
		}
	}
}

// ZPOPMIN or ZPOPMAX key [count]
func zpop(dir direction) func(*call) {
	return func(c *call) {
		c.failIf(len(c.rest) > 1, errSyntax)
		count, hasCount := c.optionalCount()
		c.replyScored(c.open(sortedSet).pop(count, dir), hasCount && c.w.RESP3)
	}
}

// replyScored writes members and their scores, as an array of pairs or as a flat array.
func (c *call) replyScored(entries []entry, pairs bool) {
	if pairs {
		c.w.Array(len(entries))
	} else {
		c.w.Array(2 * len(entries))
	}
	for _, e := range entries {
		if pairs {
			c.w.Array(2)
		}
		c.w.Bulk(e.name)
		c.w.Double(decodeScore(e.value))
	}
}
