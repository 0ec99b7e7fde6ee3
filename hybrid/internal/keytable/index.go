package keytable

import (
	"math"
	"math/bits"
)

// find returns the slot of a key, and makes its entry c.last. If there is none, the slot is the one that the key should
// get.
func (c *contents) find(hash uint64, table, key string) (slot int, found bool) {
	if len(c.index) == 0 {
		return 0, false
	}
	slot = c.firstSlot(hash)
	hole := -1
	for c.index[slot] != 0 {
		word := c.index[slot]
		hashMatches := word^uint32(hash) <= c.placeMask // the bits above the place are equal
		if hashMatches {
			e := c.at(word & c.placeMask)
			kind := &c.kinds.all[e.kind()]
			if e.is(deleted) || kind.records == 0 {
				hole = slot
			} else if stored, data := e.parts(); key == stored && kind.table == table {
				c.last.place, c.last.entry, c.last.data, c.last.name = word&c.placeMask, e, data, &kind.name
				return slot, true
			}
		}
		slot = c.nextSlot(slot)
	}
	if hole >= 0 { // a key that comes and goes must not use up slot after slot
		return hole, false
	}
	return slot, false
}

func (c *contents) firstSlot(hash uint64) int { return int(hash >> 32 * uint64(len(c.index)) >> 32) }

func (c *contents) nextSlot(slot int) int {
	if slot+1 == len(c.index) {
		return 0
	}
	return slot + 1
}

// freeSlot returns the slot for a key that the index does not have.
func (c *contents) freeSlot(hash uint64) int {
	slot := c.firstSlot(hash)
	for c.index[slot] != 0 {
		slot = c.nextSlot(slot)
	}
	return slot
}

// point makes a slot refer to the entry at a place.
func (c *contents) point(slot int, hash uint64, place uint32) {
	c.index[slot] = uint32(hash)&^c.placeMask | place
}

// slotsFor returns the size of an index for the records and a third more, or twice as many in a small table. At most
// 5/6 of the slots are used, because a search for a new key visits 18 slots at that load, but 50 at 9/10.
func (t *Table) slotsFor() int {
	if t.spare() == 1 {
		return 2*t.records*6/5 + 4
	}
	return (t.records+t.records/3)*6/5 + 4
}

// indexFits reports whether the index has a slot for another entry, even if that is in a new block.
func (c *contents) indexFits() bool {
	return c.freeSlots > 0 && placeOf(len(c.blocks), 0) <= c.placeMask
}

// reindex replaces the index, which frees the slots of holes.
func (c *contents) reindex(slots int) {
	c.index = make([]uint32, slots)
	blocks := min(2*len(c.blocks)+8, maxBlocks-2) // the slots usually run out first
	c.placeMask = 1<<bits.Len32(placeOf(blocks, 0)) - 1
	c.freeSlots = slots*5/6 - c.records
	c.earliest = math.MaxInt64
	for place, e := range c.entries {
		key, _ := e.parts()
		hash := HashOf(key).In(c.kinds.all[e.kind()].tableHash)
		c.point(c.freeSlot(hash), hash, place)
		c.earliest = min(c.earliest, e.expires())
	}
}
