package script

import (
	"math"

	lua "github.com/yuin/gopher-lua"
)

// operators are the functions that a rewritten script calls.
var operators = map[string]builtin{
	"(get)":      func(m *machine) int { return m.results(m.index(m.Get(1), m.Get(2))) },
	"(set)":      assign,
	"(..)":       concatenate,
	"(%)":        arithmetic("__mod", modulo),
	"(compared)": func(m *machine) int { return m.results(m.compared(m.Get(1))) },
	"(for)":      loopBound,
	"(key)":      payForKey,
	"(table)":    finishTable,
	"(function)": payForFunction,
}

// stringArithmetic is for the metatable of strings. gopher-lua alone would read "010" + 1 as 9.
var stringArithmetic = map[string]builtin{
	"__add": arithmetic("__add", func(a, b float64) float64 { return a + b }),
	"__sub": arithmetic("__sub", func(a, b float64) float64 { return a - b }),
	"__mul": arithmetic("__mul", func(a, b float64) float64 { return a * b }),
	"__div": arithmetic("__div", func(a, b float64) float64 { return a / b }),
	"__pow": arithmetic("__pow", math.Pow),
	"__unm": unary(func(x float64) float64 { return -x }),
}

// modulo is the formula of Lua 5.1. The conversion keeps the compiler from fusing two roundings into one.
func modulo(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) }

func arithmetic(event string, f func(a, b float64) float64) builtin {
	return func(m *machine) int {
		a, okA := m.toNumber(m.Get(1))
		b, okB := m.toNumber(m.Get(2))
		if okA && okB {
			return m.results(lua.LNumber(f(a, b)))
		}
		return m.results(m.overloaded(event, "perform arithmetic on", m.Get(1), m.Get(2), okA))
	}
}

// overloaded calls the metamethod of an operator. Without one it blames a, or b if a is fine.
func (m *machine) overloaded(event, verb string, a, b lua.LValue, aIsFine bool) lua.LValue {
	for _, operand := range []lua.LValue{a, b} {
		if f := m.GetMetaField(operand, event); f != lua.LNil && operand.Type() == lua.LTTable {
			return m.call(f, a, b)
		}
	}
	if aIsFine {
		a = b
	}
	panic(m.errorf("attempt to %s a %s value", verb, a.Type()))
}

// concatenate joins its arguments from right to left, as many at once as it can.
func concatenate(m *machine) int {
	for last := m.GetTop(); last > 1; last = m.GetTop() {
		first := last + 1
		for first > 1 && lua.LVCanConvToString(m.Get(first-1)) {
			first--
		}
		if first < last {
			m.text = m.text[:0]
			for i := first; i <= last; i++ {
				m.text = m.grow(m.text, m.stringArg(i))
			}
			m.Replace(first, lua.LString(m.text))
		} else {
			first = last - 1
			a, b := m.Get(first), m.Get(last)
			m.Replace(first, m.overloaded("__concat", "concatenate", a, b, lua.LVCanConvToString(a)))
		}
		m.SetTop(first)
	}
	return 1
}

func loopBound(m *machine) int {
	x, ok := m.toNumber(m.Get(1))
	if !ok {
		panic(m.errorf("'for' needs a number, not a %s value", m.Get(1).Type()))
	}
	return m.results(lua.LNumber(x))
}

// compared pays for the left side of < or >. gopher-lua compares strings byte by byte.
func (m *machine) compared(v lua.LValue) lua.LValue {
	s, _ := v.(lua.LString)
	m.spend(len(s) / 8)
	return v
}

func payForFunction(m *machine) int {
	m.spendBytes(128 + 64*len(m.CheckFunction(1).Upvalues))
	return 1
}

func payForKey(m *machine) int {
	m.spendBytes(fieldBytes + listIndex(m.Get(1))*itemBytes)
	return m.results(m.storedKey(m.Get(1)))
}

// finishTable gets a new table, the number of its items, and more items to append.
func finishTable(m *machine) int {
	t, n := m.CheckTable(1), m.CheckInt(2)
	m.spendBytes(tableBytes + n*itemBytes)
	for i := 3; i <= m.GetTop(); i++ {
		t.RawSetInt(n+i-2, m.Get(i))
	}
	return m.results(t)
}

// index returns object[key].
func (m *machine) index(object, key lua.LValue) lua.LValue {
	for range maxNesting {
		t, isTable := object.(*lua.LTable)
		if isTable {
			if v := m.rawGet(t, key); v != lua.LNil {
				return v
			}
		}
		switch handler := m.indexHandler(object, "__index"); handler.Type() {
		case lua.LTNil:
			return lua.LNil
		case lua.LTFunction:
			return m.call(handler, object, key)
		default:
			object = handler
		}
	}
	panic(m.errorf("loop in gettable"))
}

// assign carries out object[key] = value.
func assign(m *machine) int {
	object, key, value := m.Get(1), m.Get(2), m.Get(3)
	for range maxNesting {
		handler := m.indexHandler(object, "__newindex")
		if t, isTable := object.(*lua.LTable); isTable {
			bypassesHandler := handler == lua.LNil || m.rawGet(t, key) != lua.LNil // __newindex is only for new keys
			if bypassesHandler {
				m.rawSet(t, key, value)
				return 0
			}
		}
		if handler.Type() == lua.LTFunction {
			m.call(handler, object, key, value)
			return 0
		}
		object = handler
	}
	panic(m.errorf("loop in settable"))
}

func (m *machine) indexHandler(object lua.LValue, event string) lua.LValue {
	m.spend(1)
	handler := m.GetMetaField(object, event)
	if handler == lua.LNil && object.Type() != lua.LTTable {
		panic(m.errorf("attempt to index a %s value", object.Type()))
	}
	return handler
}
