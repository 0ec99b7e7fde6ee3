package keytable

// A growing table may have holes of 1/4 of its records, or 1/32 if the budget does not allow that.
const (
	generous = 4
	tight    = 32
)

// A table below smallTable bytes may have as much again, because otherwise every few keys would cause a rebuild.
const smallTable = 8 << 10

// alive reports whether an entry is a record and not a hole.
func (c *contents) alive(e entry) bool { return !e.is(deleted) && c.kinds.all[e.kind()].records > 0 }

// entries yields the place and the entry of every record.
func (c *contents) entries(yield func(uint32, entry) bool) {
	for place, e := range c.from(0) {
		if c.alive(e) && !yield(place, e) {
			return
		}
	}
}

func (c *contents) count(kind uint32, records, bytes int) {
	c.records += records
	c.liveBytes += bytes
	k := &c.kinds.all[kind]
	kindBytes := 0
	if k.records == 0 {
		kindBytes += int(k.size)
	}
	k.records += int32(records)
	k.bytes += bytes
	if k.records == 0 {
		kindBytes -= int(k.size)
	}
	c.liveKinds += kindBytes
}

// hasManyDeadKinds reports whether unused kinds take more than the spare capacity would, so that a rebuild is due.
func (c *contents) hasManyDeadKinds() bool {
	return c.kinds.bytes-c.liveKinds > smallTable+(c.liveBytes+c.liveKinds)/generous
}

// holes returns the bytes of the entries that are no longer records.
func (c *contents) holes() int { return c.used - c.liveBytes }

// spare returns n, where the holes may take 1/n of the bytes of the records.
func (t *Table) spare() int {
	switch {
	case t.budget.Frugal():
		return tight
	case t.liveBytes < smallTable:
		return 1
	}
	return generous
}

// ensureCapacity prepares the table for a new entry of size bytes, and for kindBytes in its dictionary. It returns
// false if the budget is exhausted.
func (t *Table) ensureCapacity(size, kindBytes int, force bool) bool {
	hasManyHoles := !t.fits(size) && t.holes() > t.liveBytes/t.spare()
	mergesBlocks := t.isScattered() && !t.indexFits() // a compaction renews the index too
	if hasManyHoles || mergesBlocks || t.hasManyDeadKinds() {
		t.compact()
	}
	bytes, slots := 0, len(t.index)
	if !t.fits(size) {
		bytes = t.growthFor(size, max(steps, t.spare()))
	}
	reindexes := !t.indexFits()
	if reindexes {
		slots = t.slotsFor()
	}
	hasPlaces := len(t.blocks) < maxBlocks/2 // the rest are for forced entries
	if !force && (!hasPlaces || !t.reserve(kindBytes+bytes+4*(slots-len(t.index)))) {
		return false
	}
	if reindexes {
		t.reindex(slots)
	}
	if bytes > 0 {
		t.grow(size, bytes)
	}
	return true
}

// shrink releases memory if a third of the arena is holes. A small table may keep more.
func (t *Table) shrink() {
	if t.records == 0 && t.blocks != nil {
		t.Clear()
		return
	}
	maxHoles := max(t.liveBytes/2, min(t.liveBytes, smallTable))
	if t.spare() == tight && t.budget.NearlyFull() { // the holes from a restart or a handoff must not keep the reserve
		maxHoles = 2 * t.liveBytes / tight
	}
	if t.holes() > maxHoles || t.hasManyDeadKinds() {
		t.compact()
	}
}

// compact copies the records to a new arena and a new dictionary, which changes their places and kinds.
func (t *Table) compact() {
	old := t.contents
	t.arenas++
	t.contents, t.view = contents{}, Record{} // the view would keep the old arena alive
	kinds := t.kinds.copyFrom(&old.kinds)
	for _, e := range old.entries {
		size, kind := e.size(), kinds[e.kind()]
		if !t.fits(size) {
			t.addBlock(blockFor(size, old.liveBytes-t.liveBytes))
		}
		place, moved := t.push(size)
		t.count(kind, 1, size)
		copy(moved, e)
		moved.setKind(kind)
		e.forward(place)
	}
	t.changes = old.forwardChanges()
	slots := t.slotsFor()
	if t.budget.Frugal() { // growth must then be reserved first
		slots = min(slots, len(old.index))
	}
	t.reindex(slots)
	t.settle()
}

// reserve takes bytes from the budget before they are allocated.
func (t *Table) reserve(bytes int) bool {
	if bytes <= 0 {
		return true
	}
	if !t.budget.Take(t.part, int64(bytes)) {
		return false
	}
	t.counted += int64(bytes)
	return true
}

// allocated returns the bytes that the table holds.
func (c *contents) allocated() int64 {
	return int64(c.capacity + blockCost*cap(c.blocks) + 4*len(c.index) + 4*cap(c.changes.queue) + c.kinds.bytes)
}

// settle reports the table's allocation to the budget.
func (t *Table) settle() {
	bytes := t.allocated()
	t.budget.Add(t.part, bytes-t.counted)
	t.counted = bytes
}
