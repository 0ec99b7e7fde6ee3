package catalog

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/jatah-io/jatah/hybrid/internal/index"
)

// overrideTable finds the overrides of a key without a lock. It has one writer at a time. The caller supplies the hash
// of the key, which a take needs anyway.
type overrideTable struct {
	keys     index.Index[[]*entry] // by hash; a list is immutable, and nearly always has one entry
	prefixes atomic.Pointer[prefixTree]
}

// filter selects entries, for example [entry.applies].
type filter func(e *entry, now int64) bool

// find returns the accepted entry for the key itself, or else for its longest prefix, or nil. t may be nil.
func (t *overrideTable) find(key string, hash uint64, now int64, accept filter) *entry {
	if t == nil {
		return nil
	}
	if own := t.ofKey(key, hash); own != nil && accept(own, now) {
		return own
	}
	return t.prefixes.Load().find(key, now, accept)
}

// mayHave is a quick test that most keys without an override fail. t may be nil.
func (t *overrideTable) mayHave(key string, hash uint64) bool {
	if t == nil {
		return false
	}
	tree := t.prefixes.Load()
	return t.keys.Get(hash) != nil || tree != nil && tree.mayMatch(key)
}

// ofKey returns the entry for exactly this key, or nil.
func (t *overrideTable) ofKey(key string, hash uint64) *entry {
	if list := t.keys.Get(hash); list != nil {
		for _, e := range *list {
			if e.override.Key == key {
				return e
			}
		}
	}
	return nil
}

// setKey replaces the entry for a key. A nil entry removes it.
func (t *overrideTable) setKey(key string, hash uint64, e *entry) {
	var list []*entry
	if old := t.keys.Get(hash); old != nil {
		list = slices.DeleteFunc(slices.Clone(*old), func(e *entry) bool { return e.override.Key == key })
	}
	if e != nil {
		list = append(list, e)
	}
	if len(list) == 0 {
		t.keys.Delete(hash)
	} else {
		t.keys.Put(hash, &list)
	}
}

// orNil returns nil for an empty table, so that takes can skip it.
func (t *overrideTable) orNil() *overrideTable {
	if t.keys.Empty() && t.prefixes.Load() == nil {
		return nil
	}
	return t
}

// prefixTree is a radix tree of the overrides for prefixes. A search takes at most one step for each byte of the key,
// however many overrides there are. The nil tree is empty.
//
// A tree is immutable: an update copies the nodes on one path, and shares all others.
type prefixTree struct {
	label    string // the bytes between the parent and this node
	firsts   string // the first byte of each child's label
	children []*prefixTree
	entry    *entry // for the text that leads from the root to the end of label; may be nil
}

// find returns the accepted entry for the longest prefix of a key, or nil.
func (t *prefixTree) find(key string, now int64, accept filter) (winner *entry) {
	for t != nil && strings.HasPrefix(key, t.label) {
		if t.entry != nil && accept(t.entry, now) {
			winner = t.entry
		}
		key = key[len(t.label):]
		if key == "" {
			break
		}
		t = t.child(key[0])
	}
	return winner
}

// mayMatch checks only the root. If it returns false, no prefix matches the key.
func (t *prefixTree) mayMatch(key string) bool {
	rest, ok := strings.CutPrefix(key, t.label)
	return ok && (t.entry != nil || rest != "" && t.child(rest[0]) != nil)
}

func (t *prefixTree) child(first byte) *prefixTree {
	if i := strings.IndexByte(t.firsts, first); i >= 0 {
		return t.children[i]
	}
	return nil
}

// with returns a tree in which a prefix has the entry e, and the previous entry. Both entries may be nil.
func (t *prefixTree) with(prefix string, e *entry) (next *prefixTree, old *entry) {
	node := &prefixTree{label: prefix}
	if t != nil {
		node = t.cutAt(commonLength(t.label, prefix))
	}
	if rest := prefix[len(node.label):]; rest == "" {
		old, node.entry = node.entry, e
	} else {
		var child *prefixTree
		child, old = node.child(rest[0]).with(rest, e)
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
	if t.entry != nil || len(t.children) > 1 {
		return t
	}
	if len(t.children) == 0 {
		return nil
	}
	merged := *t.children[0]
	merged.label = t.label + merged.label
	return &merged
}

// PrefixSet is a set of key prefixes. The zero value is empty, and a copy does not see later additions.
type PrefixSet struct{ tree *prefixTree }

// Add adds a prefix.
func (s *PrefixSet) Add(prefix string) { s.tree, _ = s.tree.with(prefix, &entry{expiry: Never}) }

// Empty reports whether the set has no prefix.
func (s *PrefixSet) Empty() bool { return s.tree == nil }

// Matches reports whether the set has a prefix of key.
func (s *PrefixSet) Matches(key string) bool { return s.tree.find(key, 0, (*entry).applies) != nil }
