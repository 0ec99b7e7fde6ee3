package middleware

import (
	"iter"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/normalize"
)

// A rule that fails can still change a decision: comparing /API/a with /api/b records an ambiguity, and too many of
// them reject the request. So a search leaves out only the rules that would fail without recording anything. Where a
// comparison would record an ambiguity, it tries all rules behind that comparison. The first of them records the
// ambiguity, and a new lookup narrows the rest.

// A search says which rules to try. The zero value has the enforced rules.
type search struct {
	dryRun   *rule // is tried as if it were enforced
	endsHere bool  // the rules after dryRun are not tried
}

// candidates has the rules that a request may match, in lists that are each in order. They may overlap.
type candidates struct {
	few  [6][]*rule // the first n, so that a usual request allocates nothing
	n    int
	more [][]*rule
}

func (c *candidates) add(list []*rule) {
	switch {
	case len(list) == 0:
	case c.n < len(c.few):
		c.few[c.n] = list
		c.n++
	default:
		c.more = append(c.more, list)
	}
}

// after returns the first rule after a position, or nil. It drops the rules up to that position.
func (c *candidates) after(position int) (first *rule) {
	consider := func(lists [][]*rule) {
		for i := range lists {
			for len(lists[i]) > 0 && lists[i][0].position <= position {
				lists[i] = lists[i][1:]
			}
			if list := lists[i]; len(list) > 0 && (first == nil || list[0].position < first.position) {
				first = list[0]
			}
		}
	}
	consider(c.few[:c.n])
	consider(c.more)
	return first
}

// rules returns the rules of a search that may match in the current variant, in order.
func (q *matcher) rules(s search) iter.Seq[*rule] {
	return func(yield func(*rule) bool) { q.yieldRules(s, yield) }
}

func (q *matcher) yieldRules(s search, yield func(*rule) bool) {
	if s.dryRun == nil && len(q.set.enforced) <= fewRules { // as in most rule sets
		for _, r := range q.set.enforced {
			if !yield(r) {
				break
			}
		}
		return
	}
	var c candidates
	known := -1
	for position := -1; !s.endsHere || position < s.dryRun.position; {
		if known != len(q.variants.ambiguities) {
			known = len(q.variants.ambiguities)
			c.n, c.more = 0, c.more[:0]
			q.lookUp(&c, q.set.index)
			if s.dryRun != nil {
				c.add(q.set.rules[s.dryRun.position:][:1])
			}
		}
		r := c.after(position)
		if r == nil || !yield(r) {
			return
		}
		position = r.position
	}
}

// lookUp adds the candidates in an index for the current variant.
func (q *matcher) lookUp(c *candidates, x *index) {
	if len(q.only) > 0 {
		for _, name := range q.only {
			c.add(x.byName[name])
		}
		return
	}
	q.exempting = true
	q.lookUpFork(c, x.exempting)
	q.exempting = false
	q.lookUpFork(c, x.limiting)
}

// probe calls read, and undoes what that has recorded. It reports whether read has recorded an ambiguity, and whether
// it has found the request unreadable.
func (q *matcher) probe(read func()) (records, fails bool) {
	known, exempting := len(q.variants.ambiguities), q.exempting
	q.readErr = nil
	read()
	records, fails = len(q.variants.ambiguities) > known, q.readErr != nil
	if records {
		q.variants.ambiguities = q.variants.ambiguities[:known]
		q.variants.choose(q.variants.current) // or a cached path would keep a rule from recording its ambiguities
	}
	q.readErr, q.exempting = nil, exempting
	return records, fails
}

func (q *matcher) lookUpFork(c *candidates, f *fork) {
	c.add(f.rest)
	if f.paths != nil {
		q.lookUpPaths(c, f.paths)
	}
	for _, h := range f.headers {
		q.lookUpHeader(c, h)
	}
	for _, b := range f.others {
		q.lookUpBranch(c, b)
	}
}

func (q *matcher) lookUpBranch(c *candidates, b *branch) {
	if len(b.rules) <= fewRules {
		c.add(b.rules)
		return
	}
	var holds bool
	records, fails := q.probe(func() { holds = b.condition.holds(q) })
	if fails {
		holds = !q.exempting // as in conditionsHold
	}
	switch {
	case records, holds && b.next == nil:
		c.add(b.rules)
	case holds:
		q.lookUpFork(c, b.next)
	}
}

func (q *matcher) lookUpHeader(c *candidates, h *headerNode) {
	var seen []string
	q.readErr = nil
	lines := q.lines(h.name)
	if q.readErr != nil { // the condition of each rule with limits then holds
		c.add(h.rules)
		return
	}
	for _, line := range lines {
		key := headerKey(h.name, line)
		branches := h.byValue[key]
		if len(lines) > 1 && branches != nil {
			if slices.Contains(seen, key) {
				continue
			}
			seen = append(seen, key)
		}
		for _, b := range branches {
			q.lookUpBranch(c, b)
		}
	}
}

func (q *matcher) lookUpPaths(c *candidates, root *pathNode) {
	var path string
	if records, fails := q.probe(func() { path = q.path() }); records || fails {
		c.add(root.rules)
		return
	}
	var uncleaned []string
	if !q.exempting {
		uncleaned = q.variants.path.uncleaned
	}
	q.lookUpElements(c, root, path, true)
	for _, p := range uncleaned {
		q.lookUpElements(c, root, p, true)
	}
}

// lookUpElements adds the candidates at and below n. p is the rest of the path, if it has more elements.
func (q *matcher) lookUpElements(c *candidates, n *pathNode, p string, more bool) {
	for _, b := range n.branches {
		q.lookUpBranch(c, b)
	}
	if !more || n.any == nil && n.children == nil {
		return
	}
	have, rest, more := cut(p)
	if n.any != nil {
		q.lookUpElements(c, n.any, rest, more)
	}
	last := !more || rest == "/"
	// The child's element is the whole one, or in the last element also the text before any suffix.
	for end := len(have); end > 0; end = strings.LastIndexAny(have[:min(end, n.longest+1)], normalize.SuffixStarts) {
		for _, child := range n.children[normalize.Fold(have[:end])] {
			same := child.element == have
			if !same {
				if records, fails := q.probe(func() { same = q.sameElement(child.element, have, last) }); records || fails {
					c.add(child.rules)
					continue
				}
			}
			if same {
				q.lookUpElements(c, child, rest, more)
			}
		}
		if !last {
			break
		}
	}
}
