package ring

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strconv"
)

// circle has the points of all members, and the place of each partition among them. It never changes.
// It is sorted once, and then serves the table of the owners and those of all backups.
type circle struct {
	members int
	points  []int32 // the member of each point, in the order of the points' hashes
	starts  []int32 // by partition: the first point at or after its hash
}

func newCircle(cfg Config, members []string) circle {
	type point struct {
		hash   uint64
		member int32
	}
	points := make([]point, 0, len(members)*Replication)
	var text []byte
	for member, name := range members {
		for i := range int64(Replication) {
			text = strconv.AppendInt(text[:0], i, 10)
			text = append(text, ':')
			text = append(text, name...)
			points = append(points, point{hashBytes(cfg.Seed, text), int32(member)})
		}
	}
	slices.SortFunc(points, func(a, b point) int {
		return cmp.Or(cmp.Compare(a.hash, b.hash), cmp.Compare(a.member, b.member))
	})

	c := circle{members: len(members), points: make([]int32, len(points)), starts: make([]int32, cfg.Partitions)}
	for i, p := range points {
		c.points[i] = p.member
	}
	byHash := func(p point, hash uint64) int { return cmp.Compare(p.hash, hash) }
	for partition := range c.starts {
		text = binary.LittleEndian.AppendUint64(text[:0], uint64(partition))
		first, _ := slices.BinarySearchFunc(points, hashBytes(cfg.Seed, text), byHash)
		c.starts[partition] = int32(first % len(points))
	}
	return c
}

// assign gives the owner of each partition, as an index into the members. It leaves out the members at the indexes
// skip, which must be distinct. There must be one member left.
func (c circle) assign(skip ...int32) []int32 {
	mean := float64(len(c.starts)) / float64(c.members-len(skip))
	room := slices.Repeat([]int{int(math.Ceil(mean * Load))}, c.members)
	for _, member := range skip {
		room[member] = 0
	}
	owners := make([]int32, len(c.starts))
	for partition, start := range c.starts {
		at := int(start)
		for room[c.points[at]] == 0 { // this ends, because all members together have more room than is needed
			at = (at + 1) % len(c.points)
		}
		owner := c.points[at]
		room[owner]--
		owners[partition] = owner
	}
	return owners
}
