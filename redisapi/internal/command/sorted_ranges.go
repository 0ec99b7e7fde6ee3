package command

import (
	"bytes"
	"slices"
	"sort"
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
func (a *arguments) scoreBoundary(text []byte, isLower bool) boundary {
	text, open := bytes.CutPrefix(text, []byte("("))
	limit, _, ok := parseFloat(bytes.TrimLeft(text, " \t\r\n\v\f"))
	a.failIf(!ok && len(text) > 0, "ERR min or max is not a float")
	return func(e entry) bool {
		score := decodeScore(e.value)
		if score == limit {
			return endIsAbove(isLower, open)
		}
		return score > limit
	}
}

// nameBoundary reads an end such as "[a", "-" or "+". "(a" leaves a out of the range.
func (a *arguments) nameBoundary(text []byte, isLower bool) boundary {
	if string(text) == "-" || string(text) == "+" {
		return func(entry) bool { return text[0] == '-' }
	}
	limit, open := bytes.CutPrefix(text, []byte("("))
	if !open {
		var closed bool
		limit, closed = bytes.CutPrefix(text, []byte("["))
		a.failIf(!closed, "ERR min or max not valid string range item")
	}
	return func(e entry) bool {
		order := bytes.Compare(e.name, limit)
		if order == 0 {
			return endIsAbove(isLower, open)
		}
		return order > 0
	}
}

// loadRange reads the sorted set. The range is entries[from:to]. With fromEnd, first names the upper end.
func (c *call) loadRange(kind rangeKind, dir direction, first, last []byte) (entries []entry, from, to int) {
	if kind == byRank {
		firstRank := c.integer(first, errInteger)
		lastRank := c.integer(last, errInteger)
		s := c.load(sortedSet)
		from, to = s.span(firstRank, lastRank)
		if dir == fromEnd {
			from, to = len(s.entries)-to, len(s.entries)-from
		}
		return s.entries, from, to
	}
	if dir == fromEnd {
		first, last = last, first
	}
	read := c.scoreBoundary
	if kind == byName {
		read = c.nameBoundary
	}
	lower := read(first, true)
	upper := read(last, false)
	entries = c.load(sortedSet).entries
	from = sort.Search(len(entries), func(i int) bool { return lower(entries[i]) })
	to = sort.Search(len(entries), func(i int) bool { return upper(entries[i]) })
	return entries, from, max(from, to)
}

// ZCOUNT key min max
func zcount(c *call) {
	_, from, to := c.loadRange(byScore, fromStart, c.next(), c.next())
	c.replyCount(to - from)
}

// ZREMRANGEBYRANK or ZREMRANGEBYSCORE key first last
func zremrange(kind rangeKind) func(*call) {
	return func(c *call) {
		entries, from, to := c.loadRange(kind, fromStart, c.next(), c.next())
		if from < to {
			c.store(slices.Delete(entries, from, to))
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

func (o *zrangeOptions) limit(entries []entry) []entry {
	switch {
	case o.kind == byRank:
		return entries
	case o.offset < 0 || o.offset > int64(len(entries)):
		return nil
	case o.count < 0 || o.count > int64(len(entries))-o.offset:
		return entries[o.offset:]
	}
	return entries[o.offset:][:o.count]
}

// ZRANGE key first last [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]
func zrange(kind rangeKind, dir direction) func(*call) {
	return func(c *call) {
		first := c.next()
		last := c.next()
		o := zrangeOptions{kind: kind, dir: dir, count: -1}
		o.read(&c.arguments)
		entries, from, to := c.loadRange(o.kind, o.dir, first, last)
		entries = entries[from:to]
		if o.dir == fromEnd {
			slices.Reverse(entries)
		}
		if o.withScores {
			c.replyScored(o.limit(entries), c.w.RESP3)
		} else {
			c.replyNames(o.limit(entries))
		}
	}
}
