package command

import (
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

// The texts of errors that the port also gives by itself.
const (
	ErrNoFlush  = "ERR FLUSHDB and FLUSHALL are turned off by the setting 'redis.flush: false'; delete keys with DEL"
	ErrManyKeys = "ERR there are too many keys for KEYS; use SCAN"
)

const (
	// MaxScanCount is the largest COUNT of SCAN that has an effect.
	MaxScanCount = 20_000
	// maxKeysWork bounds the keyspace.Tx.Work of one KEYS.
	maxKeysWork = 12 << 20
)

// FLUSHDB [ASYNC | SYNC]
func flushdb(c *call) { c.flush(c.tx.DB(), 1) }

// FLUSHALL [ASYNC | SYNC]
func flushall(c *call) { c.flush(0, keyspace.Databases) }

func (c *call) flush(first, databases int) {
	if !c.accept("async") {
		c.accept("sync")
	}
	c.failIf(c.more(), errSyntax)
	for db := first; db < first+databases && !c.failed(); db++ {
		allowed := c.tx.Flush(db)
		c.failIf(!allowed, ErrNoFlush)
	}
	c.w.Status("OK")
}

// DBSIZE
func dbsize(c *call) { c.replyCount(c.tx.Size()) }

// search collects the keys of SCAN or KEYS.
type search struct {
	call    *call
	pattern string
	kind    []byte // nil: any
	found   []string
}

func (s *search) visit(key string, kind byte) {
	otherKind := s.kind != nil && !strings.EqualFold(view(s.kind), kindNames[kind&^keyspace.HasParts])
	if otherKind || s.call.failed() {
		return
	}
	matches, decided := matchGlob(s.pattern, key)
	s.call.failIf(!decided, "ERR the pattern takes too long to match; use a simpler one")
	if matches {
		s.found = append(s.found, key)
	}
}

func (s *search) reply() {
	s.call.w.Array(len(s.found))
	for _, key := range s.found {
		s.call.w.String(key)
	}
}

// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]
func scan(c *call) {
	cursor, err := strconv.ParseUint(view(c.next()), 10, 64)
	c.failIf(err != nil, "ERR invalid cursor")
	s := search{call: c, pattern: "*"}
	count := int64(10)
	for c.more() {
		switch {
		case c.accept("match"):
			s.pattern = view(c.next())
		case c.accept("type"):
			s.kind = c.next()
		case c.accept("count"):
			count = c.nextInt()
			c.failIf(count < 1, errSyntax)
		default:
			c.fail(errSyntax)
		}
	}
	if c.failed() {
		return
	}
	next := c.tx.Scan(cursor, int(min(count, MaxScanCount)), s.visit)
	c.w.Array(2)
	c.w.Bulk(c.digits(int64(next)))
	s.reply()
}

// KEYS pattern
func listKeys(c *call) {
	s := search{call: c, pattern: view(c.next())}
	maxWork := c.tx.Work() + maxKeysWork
	cursor := c.tx.Scan(0, MaxScanCount, s.visit)
	for cursor != 0 && !c.failIf(c.tx.Work() > maxWork, ErrManyKeys) {
		cursor = c.tx.Scan(cursor, MaxScanCount, s.visit)
	}
	s.reply()
	c.failIf(len(c.w.Buf)-c.replyStart > keyspace.MaxMessage, ErrManyKeys)
}
