package command

import (
	"bytes"
	"slices"
)

// rangeKind says what the two ends of a range in a sorted set are.
type rangeKind int

const (
	byRank rangeKind = iota
	byScore
	byName
)

// boundary is an end of a range. It says whether an entry is above that end.
type boundary func(entry) bool

// endIsAbove says whether an entry exactly at an end counts as above that end.
// That is so at a closed lower end, where the range begins with it, and at an open upper end, which leaves it out.
func endIsAbove(isLower, open bool) bool { return isLower != open }

// scoreBoundary reads an end such as "5" or "-inf". "(5" leaves 5 out of the range.
func (a *arguments) scoreBoundary(text []byte, isLower bool) (sortKey float64, isAbove boundary) {
	text, open := bytes.CutPrefix(text, []byte("("))
	limit, _, ok := parseFloat(bytes.TrimLeft(text, " \t\r\n\v\f"))
	a.failIf(!ok && len(text) > 0, "ERR min or max is not a float")
	return limit, func(e entry) bool {
		score := decodeScore(e.value)
		if score == limit {
			return endIsAbove(isLower, open)
		}
		return score > limit
	}
}

// nameBoundary reads an end such as "[a", "-" or "+". "(a" leaves a out of the range.
func (a *arguments) nameBoundary(text []byte, isLower bool) (sortKey float64, isAbove boundary) {
	if string(text) == "-" || string(text) == "+" {
		return anyKey, func(entry) bool { return text[0] == '-' }
	}
	limit, open := bytes.CutPrefix(text, []byte("("))
	if !open {
		var closed bool
		limit, closed = bytes.CutPrefix(text, []byte("["))
		a.failIf(!closed, "ERR min or max not valid string range item")
	}
	return anyKey, func(e entry) bool {
		order := bytes.Compare(e.name, limit)
		if order == 0 {
			return endIsAbove(isLower, open)
		}
		return order > 0
	}
}

// loadRange opens the sorted set. The range has the ranks from to to-1. With fromEnd, first names the upper end.
func (c *call) loadRange(kind rangeKind, dir direction, first, last []byte) (s *paged, from, to int) {
	if kind == byRank {
		firstRank := c.integer(first, errInteger)
		lastRank := c.integer(last, errInteger)
		s = c.open(sortedSet)
		from, to = s.ranks.span(firstRank, lastRank)
		from, to = dir.ranks(from, to, s.ranks.count)
		return s, from, to
	}
	if dir == fromEnd {
		first, last = last, first
	}
	read := c.scoreBoundary
	if kind == byName {
		read = c.nameBoundary
	}
	lowerKey, lower := read(first, true)
	upperKey, upper := read(last, false)
	s = c.open(sortedSet)
	from = s.ranks.rankOf(s.ranks.search(lowerKey, lower))
	to = s.ranks.rankOf(s.ranks.search(upperKey, upper))
	return s, from, max(from, to)
}

// ZCOUNT key min max
func zcount(c *call) {
	_, from, to := c.loadRange(byScore, fromStart, c.next(), c.next())
	c.replyCount(to - from)
}

// ZREMRANGEBYRANK or ZREMRANGEBYSCORE key first last
func zremrange(kind rangeKind) func(*call) {
	return func(c *call) {
		s, from, to := c.loadRange(kind, fromStart, c.next(), c.next())
		if from < to {
			s.removeRanks(from, to)
			s.store()
		}
		c.replyCount(to - from)
	}
}

// zrangeOptions are the arguments of ZRANGE after the two ends.
type zrangeOptions struct {
	kind          rangeKind
	dir           direction
	offset, count int64 // a negative count means all
	withScores    bool
}

func (o *zrangeOptions) read(a *arguments) {
	mayChoose := a.command == "zrange" // the older commands have the kind and the direction in their names
	for a.more() {
		switch {
		case a.flag("withscores", &o.withScores):
		case len(a.rest) > 2 && a.accept("limit"):
			o.offset = a.nextInt()
			o.count = a.nextInt()
		case mayChoose && o.dir == fromStart && a.accept("rev"):
			o.dir = fromEnd
		case mayChoose && o.kind == byRank && a.accept("byscore"):
			o.kind = byScore
		case mayChoose && o.kind == byRank && a.accept("bylex"):
			o.kind = byName
		default:
			a.fail(errSyntax)
		}
	}
	a.failIf(o.kind == byRank && o.count != -1,
		errSyntax+", LIMIT is only supported in combination with either BYSCORE or BYLEX")
	a.failIf(o.kind == byName && o.withScores, errSyntax+", WITHSCORES not supported in combination with BYLEX")
}

// limit returns the positions that LIMIT chooses among n entries.
func (o *zrangeOptions) limit(n int) (from, to int) {
	switch {
	case o.kind == byRank:
		return 0, n
	case o.offset < 0 || o.offset > int64(n):
		return 0, 0
	case o.count < 0 || o.count > int64(n)-o.offset:
		return int(o.offset), n
	}
	return int(o.offset), int(o.offset + o.count)
}

// ZRANGE key first last [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]
func zrange(kind rangeKind, dir direction) func(*call) {
	return func(c *call) {
		first := c.next()
		last := c.next()
		o := zrangeOptions{kind: kind, dir: dir, count: -1}
		o.read(&c.arguments)
		s, start, end := c.loadRange(o.kind, o.dir, first, last)
		from, to := o.limit(end - start)
		from, to = o.dir.ranks(from, to, end-start)
		entries := s.ranks.slice(start+from, start+to)
		if o.dir == fromEnd {
			slices.Reverse(entries)
		}
		if o.withScores {
			c.replyScored(entries, c.w.RESP3)
		} else {
			c.replyNames(entries)
		}
	}
}
