package catalog

import (
	"net/netip"
	"sync/atomic"

	"github.com/gaissmai/bart"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/spec"
)

// networkTable has the overrides whose key is a CIDR prefix. The nil table is empty.
//
// A table is immutable: an update copies the nodes on one path, and shares all others.
type networkTable struct {
	tree    any    // see treeOf
	version uint64 // one more than that of the table from which it was made
}

// treeOf returns the tree of a table. If a field or a method named its type, Go would compile bart again in every
// package that uses a node, as package lazymap explains.
func treeOf(t *networkTable) *bart.Table[*networkEntries] {
	return t.tree.(*bart.Table[*networkEntries])
}

// networkEntries has the entries of one network. It has at least one.
type networkEntries struct {
	blocks, others entryList
	bits           int // the length of the prefix

	// These are versions of the table. Searches set them, so that the next ones can stop at the longest prefix.
	// A change of the table thus need not visit any subnet.
	unblockedIn atomic.Uint64 // neither this network nor a wider one has a block
	onlyBlockIn atomic.Uint64 // this network has only blocks, and no wider one has an entry
}

// with returns a table that has e for a network and the rank of o, and the previous entry. Both entries may be nil.
func (t *networkTable) with(network netip.Prefix, o *spec.Override, e *entry) (next *networkTable, old *entry) {
	if t == nil {
		t = &networkTable{tree: new(bart.Table[*networkEntries])}
	}
	entries := &networkEntries{bits: network.Bits()}
	if before, ok := treeOf(t).Get(network); ok {
		entries.blocks, entries.others = before.blocks, before.others
	}
	if o.Block {
		entries.blocks, old = entries.blocks.withRank(o, e)
	} else {
		entries.others, old = entries.others.withRank(o, e)
	}
	next = &networkTable{version: t.version + 1}
	if entries.blocks != nil || entries.others != nil {
		next.tree = treeOf(t).InsertPersist(network, entries)
	} else if next.tree = treeOf(t).DeletePersist(network); treeOf(next).Size() == 0 {
		return nil, old
	}
	return next, old
}

// find returns an accepted block that covers an address or a network, or else the accepted entry for its longest
// prefix, or nil.
func (t *networkTable) find(inner netip.Prefix, now clock.Instant, accept filter) *entry {
	if t == nil || !inner.IsValid() {
		return nil
	}
	// The longest prefix nearly always decides, and a lookup is several times as fast as a search.
	longest, _ := treeOf(t).Lookup(inner.Addr())
	switch {
	case longest == nil:
		return nil
	case longest.bits > inner.Bits(): // it covers only the beginning of inner
	case len(longest.blocks) > 0 && accept(longest.blocks[0], now):
		return longest.blocks[0]
	case longest.onlyBlockIn.Load() == t.version:
		return nil
	case longest.unblockedIn.Load() == t.version && accept(longest.others[0], now):
		return longest.others[0]
	}
	return t.search(inner, now, accept)
}

// search is find without its shortcuts. It visits the prefixes from the longest to the shortest.
func (t *networkTable) search(inner netip.Prefix, now clock.Instant, accept filter) (winner *entry) {
	var longest *networkEntries
	hasBlock, found := false, 0
	for _, entries := range treeOf(t).Supernets(inner) {
		if found++; found == 1 {
			longest = entries
		}
		if block := entries.blocks.first(now, accept); block != nil {
			return block
		}
		hasBlock = hasBlock || entries.blocks != nil
		if winner == nil {
			winner = entries.others.first(now, accept)
		}
	}
	switch {
	case found == 1 && longest.others == nil:
		t.mark(&longest.onlyBlockIn)
	case found > 0 && !hasBlock:
		t.mark(&longest.unblockedIn)
	}
	return winner
}

func (t *networkTable) mark(version *atomic.Uint64) {
	if version.Load() != t.version { // a store on every request would make cores contend for the cache line
		version.Store(t.version)
	}
}

// appendLists appends the entries of all networks.
func (t *networkTable) appendLists(lists []entryList) []entryList {
	if t == nil {
		return lists
	}
	for _, entries := range treeOf(t).All() {
		lists = append(lists, entries.blocks, entries.others)
	}
	return lists
}
