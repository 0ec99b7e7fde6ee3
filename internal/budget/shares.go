package budget

import (
	"math"
	"strconv"
	"strings"
	"sync/atomic"
)

// The Redis port and the limits of a node share one budget, but neither can starve the other.
//
// The port's records do not count as keys. They take at most half of the bytes: a quarter on their owners and a quarter
// on their backups. A node may inherit more from a member with a larger budget, but the overage is not charged to the
// limits. Even when the limits have exhausted the budget, the port may own 1/16 of it.

// ValueTable begins the names of all tables of values. No limit can have such a name.
const ValueTable = "\x00values"

// IdempotencyTable holds the idempotency records. Its name is part of the wire format.
const IdempotencyTable = "\x00memos"

// Spaces is the number of spaces of values.
const Spaces = 16

var valueTables = func() (names [Spaces]string) {
	names[0] = ValueTable
	for space := 1; space < Spaces; space++ {
		names[space] = ValueTable + strconv.Itoa(space)
	}
	return names
}()

// ValueTableOf returns the table of the values of a space.
func ValueTableOf(space int) string { return valueTables[space] }

// IsValueTable reports whether a table holds values.
func IsValueTable(table string) bool { return strings.HasPrefix(table, ValueTable) }

// CountsKeys reports whether the records of a table count against the bound on keys. Only bytes bound the others.
func CountsKeys(table string) bool { return table != IdempotencyTable && !IsValueTable(table) }

// redisUse is the part of the bytes that belongs to the Redis port.
type redisUse struct {
	bytes atomic.Int64
	parts [Parts]atomic.Int64
}

// AddRedis attributes bytes that are already counted to the Redis port. They may be negative.
func (b *Budget) AddRedis(p Part, bytes int64) {
	if b == nil {
		return
	}
	b.redis.bytes.Add(bytes)
	b.redis.parts[p].Add(bytes)
}

// byteBound returns the bound on bytes, raised by the overage of the Redis port.
func (b *Budget) byteBound() int64 { return b.maxBytes + max(0, b.redis.bytes.Load()-b.maxBytes/2) }

// share returns 1/n of the byte bound, or of 2 GiB if there is none.
func (b *Budget) share(n int64) int64 {
	if b.maxBytes == math.MaxInt64 {
		return 2 << 30 / n
	}
	return b.maxBytes / n
}

// ForValues returns the bytes that the records of the Redis port may take in one part.
func (b *Budget) ForValues(p Part) int64 {
	if p == Records { // they have no backups
		return b.share(2)
	}
	return b.share(4)
}

// FitsValues reports whether the Redis port may store the additional bytes in a part. It reserves nothing.
func (b *Budget) FitsValues(p Part, bytes int64) bool {
	own := b.redis.parts[p].Load() + bytes
	free := b.Bytes()+bytes <= b.maxBytes || own <= b.maxBytes/16
	return free && own <= b.ForValues(p)
}

// CrowdedForValues reports whether the Redis port has used half of its share of a part, or half of the budget is used.
func (b *Budget) CrowdedForValues(p Part) bool {
	return !b.FitsValues(p, b.ForValues(p)/2) || b.Bytes() > b.maxBytes/2
}

// ForScripts returns the bytes that the part Scripts may take.
func (b *Budget) ForScripts() int64 { return min(b.share(16), 16<<20) }

// ForInline returns the bytes that the limits of recent requests may take.
func (b *Budget) ForInline() int64 { return b.share(8) }

// FitsBalance reports whether the fallback may track the balance of another key. Balances are only hints and are
// retained until their keys refill, so they must leave most of the budget to the records.
func (b *Budget) FitsBalance() bool { return !b.Tight() && b.Part(Escrow) < b.share(4) }

// ForBacklog returns the spare bytes for backlogs when the budget is full. A replayed backlog may become a record
// beyond the bounds, so there are none once a node exceeds them by a third.
func (b *Budget) ForBacklog() int64 {
	if b.Bytes()-b.byteBound() > b.maxBytes/3 {
		return 0
	}
	return b.share(32)
}

// ForIdempotency returns the bytes that idempotency records may take at their owner. Their backups take as much again.
func (b *Budget) ForIdempotency() int64 { return b.share(8) }

// ForDenials returns the bytes that the part Denials may take, even if the budget is full.
func (b *Budget) ForDenials() int64 { return min(b.share(64), 32<<20) }

// ForPublished returns the bytes that published limits may take. They are not counted in the budget.
func (b *Budget) ForPublished() int64 { return b.share(4) }

// ForOverrides returns the bytes that the part Overrides may take.
func (b *Budget) ForOverrides() int64 { return b.share(4) }

// ForTop returns the bytes that the top keys of all limits may take. They are not counted in the budget.
func (b *Budget) ForTop() int64 { return max(b.share(16), 2<<20) }

// Overdrawn reports whether records that must always be stored have exceeded the bounds by 1/16.
func (b *Budget) Overdrawn() bool {
	const leastKeys = 1024
	tooManyKeys := b.Keys()-b.maxKeys > max(leastKeys, b.maxKeys/16)
	return tooManyKeys || b.Bytes()-b.byteBound() > b.maxBytes/16
}
