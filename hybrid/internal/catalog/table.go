package catalog

import (
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/jatah-io/jatah/hybrid/internal/index"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/spec"
)

// overrideTable finds the overrides of a key without a lock. It has one writer at a time. The caller supplies the hash
// of the key, which a take needs anyway.
type overrideTable struct {
	keys     index.Index[entryList] // by hash
	prefixes atomic.Pointer[prefixTree]
	networks atomic.Pointer[networkTable]
}

// query is a key in the forms that a search needs.
type query struct {
	key     string
	hash    uint64
	address netip.Prefix // valid if the key is an address or a network, and some network has an override
}

// filter selects entries, for example [entry.applies].
type filter func(e *entry, now clock.Instant) bool

// entryList has the entries of one prefix or network, or of the keys with one hash, in the order of their rank. A key
// or prefix has at most one entry of each rank. A list is immutable, and nearly always has one entry.
type entryList []*entry

// rank is lower for the override that wins: blocks come first, and a timed override before the permanent one.
func rank(o *spec.Override) (n int) {
	if !o.Block {
		n += 2
	}
	if o.Until.IsZero() {
		n++
	}
	return n
}

// first returns the first accepted entry of a prefix or a network, or nil.
func (l entryList) first(now clock.Instant, accept filter) *entry {
	for _, e := range l {
		if accept(e, now) {
			return e
		}
	}
	return nil
}

// find returns the first accepted entry for a key, or nil.
func (l entryList) find(key string, now clock.Instant, accept filter) *entry {
	for _, e := range l {
		if e.override.Key == key && accept(e, now) {
			return e
		}
	}
	return nil
}

// with returns a list that has e for the Key and rank of o, and the previous entry. Both entries may be nil.
func (l entryList) with(o *spec.Override, e *entry) (next entryList, old *entry) {
	return l.replace(e, func(other *spec.Override) bool { return other.Key == o.Key && rank(other) == rank(o) })
}

// withRank is like with, but ignores the Key, because a network has several spellings.
func (l entryList) withRank(o *spec.Override, e *entry) (next entryList, old *entry) {
	return l.replace(e, func(other *spec.Override) bool { return rank(other) == rank(o) })
}

func (l entryList) replace(e *entry, isOld func(*spec.Override) bool) (next entryList, old *entry) {
	for _, other := range l {
		if isOld(other.override) {
			old = other
		} else {
			next = append(next, other)
		}
	}
	if e != nil {
		next = append(next, e)
		slices.SortFunc(next, func(a, b *entry) int { return rank(a.override) - rank(b.override) })
	}
	return next, old
}

// find returns the accepted entry for the key itself, or else for its smallest network, or else for its longest prefix,
// or nil. No override exempts a key from the block of a network, and that of a network exempts it from no block.
func (t *overrideTable) find(q *query, now clock.Instant, accept filter) *entry {
	winner := t.ofHash(q.hash).find(q.key, now, accept)
	isOwn := winner != nil
	if prefixes := t.prefixes.Load(); !isOwn && prefixes != nil {
		winner = prefixes.find(q.key, now, accept)
	}
	if winner != nil && winner.isBlock() {
		return winner
	}
	ofNetwork := t.networks.Load().find(q.address, now, accept)
	if ofNetwork == nil {
		return winner
	}
	if isOwn && !ofNetwork.isBlock() {
		return winner
	}
	return ofNetwork
}

// ofNetworks returns the overrides of networks, or nil. t may be nil.
func (t *overrideTable) ofNetworks() *networkTable {
	if t == nil {
		return nil
	}
	return t.networks.Load()
}

// mayHave is a quick test that most keys without an override fail. It ignores networks. t may be nil.
func (t *overrideTable) mayHave(key string, hash uint64) bool {
	if t == nil {
		return false
	}
	tree := t.prefixes.Load()
	return index.Get(&t.keys, hash) != nil || tree != nil && tree.mayMatch(key)
}

func (t *overrideTable) ofHash(hash uint64) entryList {
	if list := index.Get(&t.keys, hash); list != nil {
		return *list
	}
	return nil
}

// prefixTree is a radix tree of the overrides for prefixes. A search takes at most one step for each byte of the key,
// however many overrides there are. The nil tree is empty.
//
// A tree is immutable: an update copies the nodes on one path, and shares all others.
type prefixTree struct {
	label    string // the bytes between the parent and this node
	firsts   string // the first byte of each child's label
	children []*prefixTree
	entries  entryList // for the text that leads from the root to the end of label; may be nil
}

// find returns the accepted entry for the longest prefix of a key, or nil.
func (t *prefixTree) find(key string, now clock.Instant, accept filter) (winner *entry) {
	for t != nil && strings.HasPrefix(key, t.label) {
		if e := t.entries.first(now, accept); e != nil {
			winner = e
		}
		key = key[len(t.label):]
		if key == "" {
			break
		}
		t = t.child(key[0])
	}
	return winner
}

// appendLists appends the entries of all prefixes.
func (t *prefixTree) appendLists(lists []entryList) []entryList {
	if t == nil {
		return lists
	}
	for _, child := range t.children {
		lists = child.appendLists(lists)
	}
	return append(lists, t.entries)
}

// mayMatch checks only the root. If it returns false, no prefix matches the key.
func (t *prefixTree) mayMatch(key string) bool {
	rest, ok := strings.CutPrefix(key, t.label)
	if !ok {
		return false
	}
	continues := rest != "" && t.child(rest[0]) != nil
	return t.entries != nil || continues
}

func (t *prefixTree) child(first byte) *prefixTree {
	if i := strings.IndexByte(t.firsts, first); i >= 0 {
		return t.children[i]
	}
	return nil
}

// with applies [entryList.with] to the entries of a prefix, and returns the new tree and the previous entry.
func (t *prefixTree) with(prefix string, o *spec.Override, e *entry) (next *prefixTree, old *entry) {
	node := &prefixTree{label: prefix}
	if t != nil {
		node = t.cutAt(commonLength(t.label, prefix))
	}
	if rest := prefix[len(node.label):]; rest == "" {
		node.entries, old = node.entries.with(o, e)
	} else {
		var child *prefixTree
		child, old = node.child(rest[0]).with(rest, o, e)
		node.setChild(rest[0], child)
	}
	return node.compact(), old
}

func commonLength(a, b string) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// cutAt returns a new node with the same contents as t, whose label has n bytes.
func (t *prefixTree) cutAt(n int) *prefixTree {
	node := *t
	if n == len(t.label) {
		return &node
	}
	node.label = t.label[n:]
	return &prefixTree{label: t.label[:n], firsts: node.label[:1], children: []*prefixTree{&node}}
}

// setChild adds or replaces a child of a node that no reader has seen. A nil child removes it.
func (t *prefixTree) setChild(first byte, child *prefixTree) {
	i := strings.IndexByte(t.firsts, first)
	switch {
	case i >= 0 && child != nil:
		t.children = slices.Clone(t.children)
		t.children[i] = child
	case i >= 0:
		t.firsts = t.firsts[:i] + t.firsts[i+1:]
		t.children = slices.Concat(t.children[:i], t.children[i+1:])
	case child != nil:
		t.firsts += child.label[:1]
		t.children = slices.Concat(t.children, []*prefixTree{child})
	}
}

// compact removes a node that has no entry and fewer than two children.
func (t *prefixTree) compact() *prefixTree {
	if t.entries != nil || len(t.children) > 1 {
		return t
	}
	if len(t.children) == 0 {
		return nil
	}
	merged := *t.children[0]
	merged.label = t.label + merged.label
	return &merged
}

// PrefixSet is a set of key prefixes and networks. The zero value is empty, and a copy does not see later additions.
type PrefixSet struct {
	tree     *prefixTree
	networks *networkTable
}

// Add adds the Prefix of an override, or the network that its Key names.
func (s *PrefixSet) Add(target *spec.Override) {
	o := &spec.Override{Prefix: target.Prefix}
	e := &entry{expiry: Never, override: o}
	if network, ok := cidr.Network(target.Key); ok {
		s.networks, _ = s.networks.with(network, o, e)
	} else {
		s.tree, _ = s.tree.with(o.Prefix, o, e)
	}
}

// Empty reports whether the set has no prefix and no network.
func (s *PrefixSet) Empty() bool { return *s == PrefixSet{} }

// Matches reports whether the set has a prefix of key, or a network that covers it.
func (s *PrefixSet) Matches(key string) bool {
	return s.tree.find(key, 0, (*entry).applies) != nil || s.networks.find(cidr.Parse(key), 0, (*entry).applies) != nil
}
