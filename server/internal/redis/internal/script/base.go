package script

import (
	"errors"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// baseLibrary has the global functions. It has no way to load code, which would bypass the rewriter.
var baseLibrary = map[string]builtin{
	"assert":       assert,
	"error":        raise,
	"getmetatable": func(m *machine) int { return m.results(m.GetMetatable(m.CheckAny(1))) },
	"ipairs":       func(m *machine) int { return m.results(m.nextItem, m.CheckTable(1), lua.LNumber(0)) },
	"next":         nextEntry,
	"pairs":        pairs,
	"pcall":        pcall,
	"rawequal":     func(m *machine) int { return m.results(lua.LBool(m.CheckAny(1) == m.CheckAny(2))) },
	"rawget":       func(m *machine) int { return m.results(m.rawGet(m.CheckTable(1), m.CheckAny(2))) },
	"rawset":       rawset,
	"select":       selectArgs,
	"setmetatable": setmetatable,
	"tonumber":     tonumber,
	"tostring":     tostring,
	"type":         func(m *machine) int { return m.results(lua.LString(m.CheckAny(1).Type().String())) },
	"unpack":       unpack,
	"xpcall":       xpcall,
}

func assert(m *machine) int {
	if lua.LVIsFalse(m.CheckAny(1)) {
		panic(m.errorAt(1, m.OptString(2, "assertion failed!")))
	}
	return m.GetTop()
}

func raise(m *machine) int {
	level := m.intArgOr(2, 1)
	if text, ok := toString(m.Get(1)); ok && level > 0 {
		panic(m.errorAt(level, text))
	}
	panic(m.failure(m.Get(1)))
}

// try calls the first value on the stack with the others. It leaves true and the results there, unless the call fails.
func (m *machine) try() *failure {
	caller := m.LState
	failed := m.protect(func() {
		caller.XMoveTo(m.LState, caller.GetTop())
		m.Call(m.GetTop()-1, lua.MultRet)
		caller.Push(lua.LTrue)
		m.XMoveTo(caller, m.GetTop())
	})
	if failed != nil {
		if failed.fatal {
			panic(failed)
		}
		text, _ := failed.value.(lua.LString)
		m.spendBytes(threadBytes + len(text))
	}
	return failed
}

func pcall(m *machine) int {
	m.CheckAny(1)
	failed := m.try()
	if failed == nil {
		return m.GetTop()
	}
	// The pcall of Redis gives the text of an error reply, not its table.
	if t, ok := failed.value.(*lua.LTable); ok && lua.LVCanConvToString(t.RawGetString("err")) {
		return m.results(lua.LFalse, t.RawGetString("err"))
	}
	return m.results(lua.LFalse, failed.value)
}

func xpcall(m *machine) int {
	handler := m.CheckAny(2)
	m.SetTop(1)
	if failed := m.try(); failed != nil {
		return m.results(lua.LFalse, m.call(handler, failed.value))
	}
	return m.GetTop()
}

func pairs(m *machine) int {
	return m.results(m.globals.RawGetString("next"), m.CheckTable(1), lua.LNil)
}

func nextEntry(m *machine) int {
	key, value := m.next(m.CheckTable(1), m.Get(2))
	if key == lua.LNil {
		return m.results(key)
	}
	return m.results(key, value)
}

func nextItem(m *machine) int {
	i := m.intArg(2) + 1
	if item := m.CheckTable(1).RawGetInt(i); item != lua.LNil {
		return m.results(lua.LNumber(i), item)
	}
	return 0
}

func rawset(m *machine) int {
	m.rawSet(m.CheckTable(1), m.CheckAny(2), m.CheckAny(3))
	return m.results(m.Get(1))
}

func selectArgs(m *machine) int {
	n := m.GetTop()
	if m.Get(1) == lua.LString("#") {
		return m.results(lua.LNumber(n - 1))
	}
	first := m.intArg(1)
	if first < 0 {
		first += n
	}
	if first < 1 {
		m.ArgError(1, "index out of range")
	}
	return max(0, n-first)
}

func setmetatable(m *machine) int {
	t := m.CheckTable(1)
	m.CheckTypes(2, lua.LTNil, lua.LTTable)
	m.changing(t)
	if m.GetMetaField(t, "__metatable") != lua.LNil {
		panic(m.errorf("cannot change a protected metatable"))
	}
	t.Metatable = m.Get(2)
	return m.results(t)
}

func tonumber(m *machine) int {
	base := m.intArgOr(2, 10)
	if base == 10 {
		if x, ok := m.toNumber(m.CheckAny(1)); ok {
			return m.results(lua.LNumber(x))
		}
		return m.results(lua.LNil)
	}
	if base < 2 || base > 36 {
		m.ArgError(2, "base out of range")
	}
	digits := m.stringArg(1)
	m.spend(len(digits))
	digits = strings.ToLower(strings.Trim(digits, spaces))
	if base == 16 {
		digits = strings.TrimPrefix(digits, "0x")
	}
	n, err := strconv.ParseUint(digits, base, 64)
	if err == nil || errors.Is(err, strconv.ErrRange) { // too large gives the largest, as in C
		return m.results(lua.LNumber(n))
	}
	return m.results(lua.LNil)
}

func tostring(m *machine) int {
	v := m.CheckAny(1)
	if f := m.GetMetaField(v, "__tostring"); f != lua.LNil {
		return m.results(m.call(f, v))
	}
	return m.results(lua.LString(plainText(v)))
}

func unpack(m *machine) int {
	t := m.CheckTable(1)
	first := m.intArgOr(2, 1)
	last := m.intArgOr(3, t.Len())
	n := m.payForResults(last - first + 1)
	for i := range n {
		m.Push(m.rawGet(t, lua.LNumber(first+i)))
	}
	return n
}

// payForResults returns n, or 0 if n is negative.
func (m *machine) payForResults(n int) int {
	if n >= maxResults {
		panic(m.errorf("too many results to unpack"))
	}
	n = max(0, n)
	m.spend(n)
	return n
}
