package hybrid

import (
	"slices"
	"strings"
)

// overrideTree finds the overrides of a key. It is a radix tree, so a search takes at most one step for each byte of
// the key, however many overrides there are. The nil tree is empty.
//
// A tree never changes, so readers need no lock. A change copies the nodes on one path, and shares all others.
type overrideTree struct {
	label    string // the bytes between the parent and this node
	firsts   string // the first byte of each child's label
	children []*overrideTree

	// The overrides for the text that leads from the root to the end of label.
	key, prefix *overrideEntry
}

// find returns what holds for a key at a time: the override that wins, and the one that wins if blocks are left out.
func (t *overrideTree) find(key string, now int64) (winner, amounts *overrideEntry) {
	consider := func(o *overrideEntry) { // the later of two calls wins
		if o == nil || !o.holds(now) {
			return
		}
		winner = o
		if o.plan != nil {
			amounts = o
		}
	}
	for t != nil && strings.HasPrefix(key, t.label) {
		key = key[len(t.label):]
		consider(t.prefix)
		if key == "" {
			consider(t.key)
			break
		}
		t = t.child(key[0])
	}
	return winner, amounts
}

func (t *overrideTree) child(first byte) *overrideTree {
	if i := strings.IndexByte(t.firsts, first); i >= 0 {
		return t.children[i]
	}
	return nil
}

// with returns a tree that has entry for the Key or Prefix of o, and the entry that was there. Both entries may be nil.
func (t *overrideTree) with(o *Override, entry *overrideEntry) (next *overrideTree, old *overrideEntry) {
	if o.Prefix != "" {
		next = t.edit(o.Prefix, func(node *overrideTree) { old, node.prefix = node.prefix, entry })
	} else {
		next = t.edit(o.Key, func(node *overrideTree) { old, node.key = node.key, entry })
	}
	return next, old
}

// edit returns a tree in which change was applied to a copy of the node for text.
func (t *overrideTree) edit(text string, change func(*overrideTree)) *overrideTree {
	node := &overrideTree{label: text}
	if t != nil {
		node = t.cutAt(commonLength(t.label, text))
	}
	if rest := text[len(node.label):]; rest == "" {
		change(node)
	} else {
		node.setChild(rest[0], node.child(rest[0]).edit(rest, change))
	}
	return node.compact()
}

func commonLength(a, b string) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// cutAt returns a new node with the same contents as t, whose label has n bytes.
func (t *overrideTree) cutAt(n int) *overrideTree {
	node := *t
	if n == len(t.label) {
		return &node
	}
	node.label = t.label[n:]
	return &overrideTree{label: t.label[:n], firsts: node.label[:1], children: []*overrideTree{&node}}
}

// setChild adds or replaces a child of a node that no reader has seen. A nil child removes it.
func (t *overrideTree) setChild(first byte, child *overrideTree) {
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
		t.children = slices.Concat(t.children, []*overrideTree{child})
	}
}

// compact leaves out a node that has neither an override nor a fork.
func (t *overrideTree) compact() *overrideTree {
	if t.key != nil || t.prefix != nil || len(t.children) > 1 {
		return t
	}
	if len(t.children) == 0 {
		return nil
	}
	merged := *t.children[0]
	merged.label = t.label + merged.label
	return &merged
}
