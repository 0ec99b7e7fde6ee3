package script

import (
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// matcher searches for a pattern, as section 5.4.1 of the manual of Lua 5.1 defines them.
// It pays for each attempt. The matcher of gopher-lua cannot be stopped, and backtracking can take years.
type matcher struct {
	m                *machine
	subject, pattern string
	anchored         bool

	start, end int // of the last match
	captures   []capture
}

// capture is subject[start:end], unless end is stillOpen or onlyPosition.
type capture struct{ start, end int }

const (
	stillOpen    = -1
	onlyPosition = -2
	maxCaptures  = 32
)

func (m *machine) newMatcher(subject, pattern string) *matcher {
	pattern, anchored := strings.CutPrefix(pattern, "^")
	return &matcher{m: m, subject: subject, pattern: pattern, anchored: anchored}
}

// search finds the first match that starts at from or later.
func (p *matcher) search(from int) bool {
	p.captures = p.captures[:0]
	for p.start = from; p.start <= len(p.subject); p.start++ {
		found := p.match(p.start, p.pattern, 0)
		if found || p.anchored {
			return found
		}
	}
	return false
}

// values returns the captures of the last match, or the whole match if the pattern has no captures.
func (p *matcher) values() (values []lua.LValue) {
	p.m.spend(3 + 3*len(p.captures))
	for _, c := range p.captures {
		switch c.end {
		case stillOpen:
			panic(p.m.errorf("unfinished capture"))
		case onlyPosition:
			values = append(values, lua.LNumber(c.start+1))
		default:
			values = append(values, lua.LString(p.subject[c.start:c.end]))
		}
	}
	if values == nil {
		values = append(values, lua.LString(p.subject[p.start:p.end]))
	}
	return values
}

// match says whether the rest of the pattern matches at an offset. If not, the captures are as they were.
func (p *matcher) match(at int, rest string, depth int) bool {
	if depth > maxNesting {
		panic(p.m.errorf("pattern too complex"))
	}
	for ok := true; ok; {
		p.m.spend(1)
		switch {
		case rest == "" || rest == "$":
			p.end = at
			return rest == "" || at == len(p.subject)
		case rest[0] == '(':
			return p.open(at, rest[1:], depth+1)
		case rest[0] == ')':
			return p.close(at, rest[1:], depth+1)
		case strings.HasPrefix(rest, "%b"):
			at, ok = p.balanced(at, rest[2:])
			rest = rest[4:]
		case strings.HasPrefix(rest, "%f"):
			rest, ok = p.frontier(at, rest[2:])
		case len(rest) > 1 && rest[0] == '%' && inClass(rest[1], 'd'):
			at, ok = p.captureAgain(at, int(rest[1])-'1')
			rest = rest[2:]
		default:
			var class string
			class, rest = p.cutClass(rest)
			hasQuantifier := rest != "" && strings.ContainsAny(rest[:1], "*+-?")
			if hasQuantifier {
				return p.repeat(at, class, rest[0], rest[1:], depth+1)
			}
			ok = p.accepts(at, class)
			at++
		}
	}
	return false
}

// repeat matches a class several times, and then the rest. The quantifier - tries few times first, the others many.
func (p *matcher) repeat(at int, class string, quantifier byte, rest string, depth int) bool {
	if quantifier == '-' {
		for !p.match(at, rest, depth) {
			if !p.accepts(at, class) {
				return false
			}
			at++
		}
		return true
	}
	end := at
	for p.accepts(end, class) {
		end++
		if quantifier == '?' {
			break
		}
	}
	if quantifier == '+' {
		at++
	}
	for ; end >= at; end-- {
		if p.match(end, rest, depth) {
			return true
		}
	}
	return false
}

func (p *matcher) open(at int, rest string, depth int) bool {
	n := len(p.captures)
	if n == maxCaptures {
		panic(p.m.errorf("too many captures"))
	}
	p.captures = append(p.captures, capture{at, stillOpen})
	rest, empty := strings.CutPrefix(rest, ")")
	if empty {
		p.captures[n].end = onlyPosition
	}
	if p.match(at, rest, depth) {
		return true
	}
	p.captures = p.captures[:n]
	return false
}

func (p *matcher) close(at int, rest string, depth int) bool {
	for i, c := range slices.Backward(p.captures) {
		if c.end != stillOpen {
			continue
		}
		p.captures[i].end = at
		if p.match(at, rest, depth) {
			return true
		}
		p.captures[i].end = stillOpen
		return false
	}
	panic(p.m.errorf("invalid pattern capture"))
}

// captureAgain matches the text of capture i, as %1 to %9 do.
func (p *matcher) captureAgain(at, i int) (end int, ok bool) {
	if i < 0 || i >= len(p.captures) || p.captures[i].end == stillOpen {
		panic(p.m.errorf("invalid capture index"))
	}
	if p.captures[i].end == onlyPosition {
		return 0, false
	}
	text := p.subject[p.captures[i].start:p.captures[i].end]
	p.m.spendBytes(len(text))
	return at + len(text), strings.HasPrefix(p.subject[at:], text)
}

// balanced matches from brackets[0] to the brackets[1] that closes it.
func (p *matcher) balanced(at int, brackets string) (end int, ok bool) {
	if len(brackets) < 2 {
		panic(p.m.errorf("unbalanced pattern"))
	}
	if !strings.HasPrefix(p.subject[at:], brackets[:1]) {
		return 0, false
	}
	open := 1
	for end = at + 1; end < len(p.subject) && open > 0; end++ {
		p.m.spend(1)
		switch p.subject[end] {
		case brackets[1]:
			open--
		case brackets[0]:
			open++
		}
	}
	return end, open == 0
}

// frontier matches between a byte outside a set and a byte in the set. Beyond the subject are zero bytes.
func (p *matcher) frontier(at int, pattern string) (rest string, ok bool) {
	if !strings.HasPrefix(pattern, "[") {
		panic(p.m.errorf("missing '[' after '%%f' in pattern"))
	}
	set, rest := p.cutClass(pattern)
	var before, after byte
	if at > 0 {
		before = p.subject[at-1]
	}
	if at < len(p.subject) {
		after = p.subject[at]
	}
	return rest, !inSet(before, set) && inSet(after, set)
}

// cutClass cuts off the start of a pattern that stands for one byte: x, %d or [a-z].
func (p *matcher) cutClass(pattern string) (class, rest string) {
	switch {
	case pattern == "%":
		panic(p.m.errorf("malformed pattern (ends with '%%')"))
	case pattern[0] == '%':
		return pattern[:2], pattern[2:]
	case pattern[0] != '[':
		return pattern[:1], pattern[1:]
	}
	first := 1
	if strings.HasPrefix(pattern, "[^") {
		first = 2
	}
	for i := first; i < len(pattern); i++ {
		if pattern[i] == '%' {
			i++
		} else if pattern[i] == ']' && i > first {
			p.m.spend(i / 8)
			return pattern[:i+1], pattern[i+1:]
		}
	}
	panic(p.m.errorf("malformed pattern (missing ']')"))
}

func (p *matcher) accepts(at int, class string) bool {
	p.m.spend(1 + len(class)/8)
	switch {
	case at >= len(p.subject):
		return false
	case class[0] == '%':
		return inClass(p.subject[at], class[1])
	case class[0] == '[':
		return inSet(p.subject[at], class)
	}
	return class == "." || class[0] == p.subject[at]
}

// inSet says whether c is in a set such as [^%d_a-f].
func inSet(c byte, set string) bool {
	set, negated := strings.CutPrefix(set[1:len(set)-1], "^")
	found := false
	for set != "" && !found {
		switch {
		case len(set) > 1 && set[0] == '%':
			found = inClass(c, set[1])
			set = set[2:]
		case len(set) > 2 && set[1] == '-':
			found = set[0] <= c && c <= set[2]
			set = set[3:]
		default:
			found = c == set[0]
			set = set[1:]
		}
	}
	return found != negated
}

// classes holds pairs of bytes: the first and the last of each range in a class.
var classes = [256]string{
	'a': "azAZ",
	'c': "\x00\x1f\x7f\x7f",
	'd': "09",
	'l': "az",
	'p': "!/:@[`{~",
	's': "\t\r  ",
	'u': "AZ",
	'w': "azAZ09",
	'x': "afAF09",
	'z': "\x00\x00",
}

// inClass says whether c matches % followed by name. A name in upper case means the opposite.
func inClass(c, name byte) bool {
	lower := name | ('a' - 'A')
	ranges := classes[lower]
	if ranges == "" {
		return c == name
	}
	for ; ranges != ""; ranges = ranges[2:] {
		if ranges[0] <= c && c <= ranges[1] {
			return name == lower
		}
	}
	return name != lower
}
