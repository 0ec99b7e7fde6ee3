package kv

import (
	"encoding/binary"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
)

// A large value is a head and some parts. Each is a record, so a small change sends little to the backup.
//
// The head is an ordinary value with HasParts in its tag. Its data begins with an 8-byte little-endian generation.
// A part is in PartSpace, in the partition of its head. It lives as long as its key has a head of its generation.
// Deleting a head does not touch its parts. Instead, each node that has a part periodically checks for its head.
const (
	// HasParts is the bit of Record.Tag that marks a head.
	HasParts = 1 << 5
	// PartSpace is the space of all parts. It comes after the spaces of values. PartKey gives its keys.
	PartSpace = spaces

	// PartExpires is the Record.Expires of every part.
	PartExpires = longest / ms

	partTable  = budget.ValueTable + " parts"
	partPrefix = 1 + 8 + 4 // of a part's key: the space of the head, the generation, the number of the part

	// checkPeriod is the least time between two checks of a part.
	checkPeriod = int64(5 * time.Second)
)

// PartKey appends the key of a part to b. space and key name its head.
func PartKey(b []byte, space int, key string, generation uint64, number uint32) []byte {
	b = append(b, byte(space))
	b = binary.LittleEndian.AppendUint64(b, generation)
	b = binary.LittleEndian.AppendUint32(b, number)
	return append(b, key...)
}

// nextCheck returns when the store should next call Expires for a part.
// Parts share these times, because each of them costs a sweep of the partition.
func nextCheck(now int64) int64 { return (now/checkPeriod + 2) * checkPeriod }

// Expires is replica.Contents.Expires for the tables of values.
//
// A part expires only if two checks in a row find no head, because at a backup the head or its new expiry may still
// be in flight. The first check leaves a mark by scheduling the next one a nanosecond later than usual.
func Expires(p *replica.Partition, now int64, r *replica.Record) int64 {
	isLivePart := r.Table == partTable && r.Data[0]&flagDeleted == 0 && string(r.Data) != replica.Tombstone
	marked := r.Expires%checkPeriod == 1
	switch {
	case !isLivePart:
		return 0
	case !p.HasAll() || hasHead(p, now, r.Key):
		return nextCheck(now)
	case marked:
		return 0
	}
	return nextCheck(now) + 1
}

func hasHead(p *replica.Partition, now int64, partKey string) bool {
	if len(partKey) < partPrefix || partKey[0] >= spaces {
		return false
	}
	var stored replica.Record
	if !p.Get(tableOf(int(partKey[0])), partKey[partPrefix:], &stored) {
		return false
	}
	var head Record
	head.decode(&stored, now)
	isHead := head.Tag&HasParts != 0 && len(head.Data) >= 8
	return isHead && string(head.Data[:8]) == partKey[1:9]
}
