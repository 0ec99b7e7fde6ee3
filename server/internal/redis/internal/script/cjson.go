package script

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
)

var jsonLibrary = map[string]builtin{"encode": jsonEncode, "decode": jsonDecode}

// escapeForJSON escapes the same bytes as cjson, and leaves all others alone.
var escapeForJSON = func() func(string) string {
	pairs := []string{
		`"`, `\"`, `\`, `\\`, `/`, `\/`, "\x7f", `\u007f`,
		"\b", `\b`, "\t", `\t`, "\n", `\n`, "\f", `\f`, "\r", `\r`,
	}
	for c := range ' ' {
		pairs = append(pairs, string(c), fmt.Sprintf(`\u%04x`, c))
	}
	return strings.NewReplacer(pairs...).Replace
}()

func jsonEncode(m *machine) int {
	m.text = m.appendJSON(m.text[:0], m.CheckAny(1), 0)
	return m.results(lua.LString(m.text))
}

func (m *machine) appendJSON(text []byte, v lua.LValue, depth int) []byte {
	m.spend(4)
	switch v := v.(type) {
	case *lua.LNilType, *lua.LUserData:
		return m.grow(text, "null")
	case lua.LBool:
		return m.grow(text, v.String())
	case lua.LNumber:
		if !isFinite(float64(v)) {
			panic(m.errorf("Cannot serialise number: must not be NaN or Inf"))
		}
		return m.grow(text, formatNumber(float64(v)))
	case lua.LString:
		m.spend(len(v) / 8)
		return m.grow(text, `"`+escapeForJSON(string(v))+`"`)
	case *lua.LTable:
		return m.appendJSONTable(text, v, depth+1)
	}
	panic(m.errorf("Cannot serialise %s: type not supported", v.Type()))
}

func (m *machine) appendJSONTable(text []byte, t *lua.LTable, depth int) []byte {
	m.checkNesting(depth)
	entries, last := m.shape(t)
	if entries == 0 {
		return m.grow(text, "{}")
	}
	if last > int64(max(10, 2*entries)) {
		panic(m.errorf("Cannot serialise table: excessively sparse array"))
	}
	if last > 0 {
		before := "["
		for i := range last {
			text = m.appendJSON(m.grow(text, before), m.rawGet(t, lua.LNumber(i+1)), depth)
			before = ","
		}
		return m.grow(text, "]")
	}
	before := "{"
	for key, value := range m.entries(t) {
		name, ok := toString(key)
		if !ok {
			panic(m.errorf("Cannot serialise %s: table key must be a number or string", key.Type()))
		}
		text = m.appendJSON(m.grow(text, before), lua.LString(name), depth)
		text = m.appendJSON(m.grow(text, ":"), value, depth)
		before = ","
	}
	return m.grow(text, "}")
}

func (m *machine) checkNesting(depth int) {
	if depth > maxNesting {
		panic(m.errorf("tables are nested more than %d deep, or a table contains itself", maxNesting))
	}
}

func jsonDecode(m *machine) int {
	text := m.stringArg(1)
	m.spend(20 + 4*len(text))
	if !utf8.ValidString(text) { // package json would replace such bytes silently
		panic(m.errorf("Expected JSON but found invalid UTF-8"))
	}
	var v any
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		panic(m.errorf("Expected JSON but found %v", err))
	}
	return m.results(m.fromJSON(v, 0))
}

func (m *machine) fromJSON(v any, depth int) lua.LValue {
	m.checkNesting(depth)
	switch v := v.(type) {
	case bool:
		return lua.LBool(v)
	case float64:
		return lua.LNumber(v)
	case string:
		return lua.LString(v)
	case []any:
		t := m.newTable(len(v), 0)
		for _, item := range v {
			t.Append(m.fromJSON(item, depth+1))
		}
		return t
	case map[string]any:
		t := m.newTable(0, len(v))
		for _, name := range slices.Sorted(maps.Keys(v)) {
			t.RawSetString(name, m.fromJSON(v[name], depth+1))
		}
		return t
	}
	return m.null
}
