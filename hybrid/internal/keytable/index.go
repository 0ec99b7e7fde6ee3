package keytable

import (
	"math"
	"math/bits"
)

// find returns the slot and the entry of a key. Without an entry, the slot is the one that the key should get.
func (c *contents) find(hash uint64, table, key string) (int, entry) {
	if len(c.index) == 0 {
		return 0, nil
	}
	slot := c.firstSlot(hash)
	hole := -1
	for c.index[slot] != 0 {
		word := c.index[slot]
		hashMatches := word^uint32(hash) <= c.placeMask // the bits above the place are equal
		if hashMatches {
			e := c.at(word & c.placeMask)
			if !c.alive(e) {
				hole = slot
			} else if e.key() == key && c.kinds.name(e.kind()).table == table {
				c.last = word & c.placeMask
				return slot, e
			}
		}
		slot = c.nextSlot(slot)
	}
	if hole >= 0 { // a key that comes and goes must not use up slot after slot
		return hole, nil
	}
	return slot, nil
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

// slotsFor returns the size of an index for the records and 1/spare more. At most 4/5 of the slots are used, because a
// search for a new key visits 13 slots at that load, but 50 at 9/10.
func (c *contents) slotsFor(spare int) int { return (c.records+c.records/spare)*5/4 + 4 }

// indexFits reports whether the index has a slot for another entry, even if that is in a new block.
func (c *contents) indexFits() bool {
	return c.freeSlots > 0 && placeOf(len(c.blocks), 0) <= c.placeMask
}

// reindex replaces the index, which frees the slots of holes.
func (c *contents) reindex(slots int) {
	c.index = make([]uint32, slots)
	blocks := min(2*len(c.blocks)+8, maxBlocks-2) // the slots usually run out first
	c.placeMask = 1<<bits.Len32(placeOf(blocks, 0)) - 1
	c.freeSlots = slots*4/5 - c.records
	c.earliest = math.MaxInt64
	for place, e := range c.entries {
		hash := HashOf(e.key()).In(c.kinds.all[e.kind()].tableHash)
		c.point(c.freeSlot(hash), hash, place)
		c.earliest = min(c.earliest, e.expires())
	}
}
