package script

import (
	"iter"
	"sort"

	lua "github.com/yuin/gopher-lua"
)

// largeKey is how a table stores a key above maxList. For t[6e7] = 1 gopher-lua would fill a slice of 1 GB.
// A key of this type goes into a map instead. Scripts never see the type.
type largeKey struct{ lua.LNumber }

// storedKey returns a key as tables store it, and pays for hashing it.
func (m *machine) storedKey(key lua.LValue) lua.LValue {
	switch key := key.(type) {
	case lua.LString:
		m.spendBytes(len(key))
	case lua.LNumber:
		if key > maxList {
			return largeKey{key}
		}
	}
	return key
}

// listIndex returns the key as an int if tables keep it in their slice, else 0.
func listIndex(key lua.LValue) int {
	x, _ := key.(lua.LNumber)
	inRange := 1 <= x && x <= maxList
	if inRange && x == lua.LNumber(int(x)) {
		return int(x)
	}
	return 0
}

func (m *machine) newTable(items, fields int) *lua.LTable {
	checkItems(items)
	m.spendBytes(tableBytes + items*itemBytes + fields*fieldBytes)
	return m.CreateTable(items, fields)
}

func checkItems(n int) {
	if n >= maxList {
		exceeded("%d items in a list", maxList-1)
	}
}

func (m *machine) rawGet(t *lua.LTable, key lua.LValue) lua.LValue { return t.RawGet(m.storedKey(key)) }

// rawSet stores a value without metamethods, and pays for the growth of the table.
func (m *machine) rawSet(t *lua.LTable, key, value lua.LValue) {
	m.changing(t)
	key = m.storedKey(key)
	switch i := listIndex(key); {
	case t.RawGet(key) != lua.LNil: // the key is already accounted for
	case value == lua.LNil && key != lua.LNil: // nothing to remove
		return
	case i == 1 || t.RawGetInt(i-1) != lua.LNil: // the list grows by one
		checkItems(i)
		m.spendBytes(itemBytes)
	case i > 0:
		m.spendBytes(max(0, i-t.Len()) * itemBytes) // gopher-lua fills the gap
	case t != m.lastGrown: // this may be the first field
		m.lastGrown = t
		m.spendBytes(fieldMapBytes)
	default:
		m.spendBytes(fieldBytes)
	}
	m.RawSet(t, key, value)
}

func (m *machine) next(t *lua.LTable, after lua.LValue) (key, value lua.LValue) {
	m.spend(2)
	key, value = t.Next(m.storedKey(after))
	if large, ok := key.(largeKey); ok {
		key = large.LNumber
	}
	return key, value
}

// entries yields the items of a table, and then its fields in the order in which they were added.
func (m *machine) entries(t *lua.LTable) iter.Seq2[lua.LValue, lua.LValue] {
	return func(yield func(key, value lua.LValue) bool) {
		key, value := m.next(t, lua.LNil)
		for key != lua.LNil && yield(key, value) {
			key, value = m.next(t, key)
		}
	}
}

// shape counts the entries of a table. If all keys are positive integers, last is the largest key, else -1.
func (m *machine) shape(t *lua.LTable) (entries int, last int64) {
	for key := range m.entries(t) {
		entries++
		x, _ := key.(lua.LNumber)
		isPosition := x >= 1 && x == lua.LNumber(int64(x))
		if isPosition && last >= 0 {
			last = max(last, int64(x))
		} else {
			last = -1
		}
	}
	return entries, last
}

var tableLibrary = map[string]builtin{
	"concat": tableConcat,
	"getn":   func(m *machine) int { return m.results(lua.LNumber(m.CheckTable(1).Len())) },
	"insert": tableInsert,
	"maxn":   tableMaxn,
	"remove": tableRemove,
	"sort":   tableSort,
}

func tableConcat(m *machine) int {
	t := m.CheckTable(1)
	separator := ""
	if m.Get(2) != lua.LNil {
		separator = m.stringArg(2)
	}
	m.text = m.text[:0]
	first := m.intArgOr(3, 1)
	last := m.intArgOr(4, t.Len())
	for i := first; i <= last; i++ {
		item := m.rawGet(t, lua.LNumber(i))
		s, ok := toString(item)
		if !ok {
			panic(m.errorf("invalid value (%s) at index %d in table for 'concat'", item.Type(), i))
		}
		m.text = m.grow(m.text, s)
		if i < last {
			m.text = m.grow(m.text, separator)
		}
	}
	return m.results(lua.LString(m.text))
}

func tableInsert(m *machine) int {
	t := m.changing(m.CheckTable(1))
	end := t.Len() + 1
	position := end
	switch m.GetTop() {
	case 2:
	case 3:
		position = m.intArg(2)
	default:
		panic(m.errorf("wrong number of arguments to 'insert'"))
	}
	if 1 <= position && position < end {
		checkItems(end)
		m.spendBytes(end - position)
		t.Insert(position, m.Get(-1))
	} else {
		m.rawSet(t, lua.LNumber(position), m.Get(-1))
	}
	return 0
}

func tableRemove(m *machine) int {
	t := m.changing(m.CheckTable(1))
	last := t.Len()
	position := m.intArgOr(2, last)
	if position < 1 || position > last {
		return 0
	}
	m.spendBytes(last - position)
	return m.results(t.Remove(position))
}

func tableMaxn(m *machine) int {
	var largest lua.LNumber
	for key := range m.entries(m.CheckTable(1)) {
		if x, ok := key.(lua.LNumber); ok {
			largest = max(largest, x)
		}
	}
	return m.results(largest)
}

func tableSort(m *machine) int {
	t := m.changing(m.CheckTable(1))
	less := m.OptFunction(2, nil)
	items := make([]lua.LValue, t.Len())
	for i := range items {
		items[i] = t.RawGetInt(i + 1)
	}
	m.spend(len(items))
	sort.Slice(items, func(i, j int) bool {
		m.spend(2)
		if less == nil {
			return m.LessThan(m.compared(items[i]), items[j])
		}
		return lua.LVAsBool(m.call(less, items[i], items[j]))
	})
	for i, item := range items {
		t.RawSetInt(i+1, item)
	}
	return 0
}
