package script

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

var stringLibrary = map[string]builtin{
	"byte":    stringByte,
	"char":    stringChar,
	"find":    stringFind,
	"format":  stringFormat,
	"gmatch":  stringGmatch,
	"gsub":    stringGsub,
	"len":     func(m *machine) int { return m.results(lua.LNumber(len(m.stringArg(1)))) },
	"lower":   changeCase('A', 'Z'),
	"match":   stringMatch,
	"rep":     stringRep,
	"reverse": changeBytes(slices.Reverse[[]byte]),
	"sub":     stringSub,
	"upper":   changeCase('a', 'z'),
}

// position counts from 1. A negative i counts from the end of s.
func position(s string, i int) int {
	if i < 0 {
		return max(0, len(s)+1+i)
	}
	return i
}

func substring(s string, first, last int) string {
	end := min(position(s, last), len(s))
	start := min(max(position(s, first)-1, 0), end)
	return s[start:end]
}

func stringSub(m *machine) int {
	return m.results(lua.LString(substring(m.stringArg(1), m.intArg(2), m.intArgOr(3, -1))))
}

func stringByte(m *machine) int {
	first := m.intArgOr(2, 1)
	s := substring(m.stringArg(1), first, m.intArgOr(3, first))
	for i := range m.payForResults(len(s)) {
		m.Push(lua.LNumber(s[i]))
	}
	return len(s)
}

func stringChar(m *machine) int {
	text := make([]byte, m.GetTop())
	for i := range text {
		c := m.intArg(i + 1)
		if c < 0 || c > 255 {
			m.ArgError(i+1, "invalid value")
		}
		text[i] = byte(c)
	}
	return m.results(lua.LString(text))
}

func stringRep(m *machine) int {
	s := m.stringArg(1)
	n := max(0, m.intArg(2))
	length := int64(len(s)) * int64(n) // an int may have only 32 bits
	checkLength(int(min(length, maxString+1)))
	m.spendBytes(len(s) * n)
	return m.results(lua.LString(strings.Repeat(s, n)))
}

func changeBytes(change func([]byte)) builtin {
	return func(m *machine) int {
		m.text = m.grow(m.text[:0], m.stringArg(1))
		change(m.text)
		return m.results(lua.LString(m.text))
	}
}

func changeCase(from, to byte) builtin {
	return changeBytes(func(text []byte) {
		for i, c := range text {
			if from <= c && c <= to {
				text[i] ^= 'a' - 'A'
			}
		}
	})
}

// directive matches the flags, width, precision and verb after a % in a format.
var directive = regexp.MustCompile(`^([-+ #0]{0,5})([1-9]\d?)?(\.\d{0,2})?([cdiouxXeEfgGqs])`)

var escapeForLua = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`).Replace

func stringFormat(m *machine) int {
	format := m.stringArg(1)
	m.text = m.text[:0]
	arg := 2
	for {
		literal, rest, found := strings.Cut(format, "%")
		m.text = m.grow(m.text, literal)
		if !found {
			return m.results(lua.LString(m.text))
		}
		if strings.HasPrefix(rest, "%") {
			format = rest[1:]
			m.text = m.grow(m.text, "%")
			continue
		}
		m.spend(30)
		parts := directive.FindStringSubmatch(rest[:min(len(rest), 12)])
		if parts == nil {
			panic(m.errorf("invalid option '%%%.4s' to 'format'", rest))
		}
		m.text = m.grow(m.text, m.formatArg(arg, parts[1], parts[2], parts[3], parts[4]))
		format = rest[len(parts[0]):]
		arg++
	}
}

// formatArg formats as C's printf does. Package fmt does the work where it agrees with C.
func (m *machine) formatArg(arg int, flags, width, precision, verb string) string {
	var text string
	switch verb {
	case "q":
		return `"` + escapeForLua(m.stringArg(arg)) + `"`
	case "d", "i":
		return fmt.Sprintf("%"+flags+width+precision+"d", toInt64(m.numberArg(arg)))
	case "o", "u", "x", "X":
		return fmt.Sprintf("%"+flags+width+precision+strings.Replace(verb, "u", "d", 1), toUint64(m.numberArg(arg)))
	case "c":
		text = string([]byte{byte(m.intArg(arg))})
	case "s":
		text = m.stringArg(arg)
		if precision != "" {
			n, _ := strconv.Atoi(precision[1:]) // no digits mean 0
			text = text[:min(n, len(text))]
		}
	default:
		if precision == "" {
			precision = ".6"
		}
		x := m.numberArg(arg)
		if isFinite(x) {
			return fmt.Sprintf("%"+flags+width+precision+verb, x)
		}
		text = formatNumber(x)
	}
	n, _ := strconv.Atoi(width)
	padding := strings.Repeat(" ", max(0, n-len(text)))
	if strings.Contains(flags, "-") {
		return text + padding
	}
	return padding + text
}

// startArg returns the offset at which find and match begin.
func (m *machine) startArg(s string) int {
	offset := position(s, m.intArgOr(3, 1)) - 1
	return min(max(offset, 0), len(s))
}

func stringFind(m *machine) int {
	s, pattern := m.stringArg(1), m.stringArg(2)
	from := m.startArg(s)
	m.spendBytes(len(pattern))
	isPlain := m.ToBool(4) || !strings.ContainsAny(pattern, "^$*+?.([%-")
	if isPlain {
		before, _, found := strings.Cut(s[from:], pattern)
		m.spendBytes(len(before))
		if !found {
			return m.results(lua.LNil)
		}
		from += len(before)
		return m.results(lua.LNumber(from+1), lua.LNumber(from+len(pattern)))
	}
	p := m.newMatcher(s, pattern)
	if !p.search(from) {
		return m.results(lua.LNil)
	}
	n := m.results(lua.LNumber(p.start+1), lua.LNumber(p.end))
	captures := p.values()[:len(p.captures)]
	return n + m.results(captures...)
}

func stringMatch(m *machine) int {
	p := m.newMatcher(m.stringArg(1), m.stringArg(2))
	if !p.search(m.startArg(p.subject)) {
		return m.results(lua.LNil)
	}
	return m.results(p.values()...)
}

func stringGmatch(m *machine) int {
	m.spendBytes(tableBytes)
	p := &matcher{m: m, subject: m.stringArg(1), pattern: m.stringArg(2)} // ^ is no anchor here
	from := 0
	return m.results(m.function(func(m *machine) int {
		if !p.search(from) {
			return 0
		}
		from = max(p.end, p.start+1)
		return m.results(p.values()...)
	}))
}

func stringGsub(m *machine) int {
	p := m.newMatcher(m.stringArg(1), m.stringArg(2))
	m.CheckTypes(3, lua.LTString, lua.LTNumber, lua.LTTable, lua.LTFunction)
	most := m.intArgOr(4, len(p.subject)+1)
	if p.anchored {
		most = min(most, 1)
	}
	var text []byte
	var n, copied, from int
	for ; n < most; n++ {
		if !p.search(from) {
			break
		}
		text = m.grow(text, p.subject[copied:p.start])
		text = m.appendReplacement(text, p, m.Get(3))
		copied = p.end
		from = max(p.end, p.start+1) // an empty match must not repeat
	}
	return m.results(lua.LString(m.grow(text, p.subject[copied:])), lua.LNumber(n))
}

func (m *machine) appendReplacement(text []byte, p *matcher, with lua.LValue) []byte {
	var value lua.LValue
	switch with.Type() {
	case lua.LTTable:
		value = m.index(with, p.values()[0])
	case lua.LTFunction:
		value = m.call(with, p.values()...)
	default:
		return m.appendTemplate(text, p, plainText(with))
	}
	if lua.LVIsFalse(value) {
		return m.grow(text, p.subject[p.start:p.end])
	}
	s, ok := toString(value)
	if !ok {
		panic(m.errorf("invalid replacement value (a %s)", value.Type()))
	}
	return m.grow(text, s)
}

// appendTemplate replaces %0 by the match, and %1 to %9 by its captures.
func (m *machine) appendTemplate(text []byte, p *matcher, template string) []byte {
	for {
		literal, rest, _ := strings.Cut(template, "%")
		text = m.grow(text, literal)
		switch {
		case rest == "":
			return text
		case rest[0] == '0':
			text = m.grow(text, p.subject[p.start:p.end])
		case !inClass(rest[0], 'd'):
			text = m.grow(text, rest[:1])
		case int(rest[0]-'0') > max(1, len(p.captures)):
			panic(m.errorf("invalid capture index"))
		default:
			text = m.grow(text, plainText(p.values()[rest[0]-'1']))
		}
		template = rest[1:]
	}
}
