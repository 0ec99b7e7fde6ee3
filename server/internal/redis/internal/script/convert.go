package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// setList fills the global KEYS or ARGV. It uses the table of the last run again, unless that run changed the table.
// Most calls of a limiter differ only in their key, so most strings stay too.
func (m *machine) setList(name string, last *lua.LTable, list [][]byte) *lua.LTable {
	checkItems(len(list))
	t := last
	if t == nil || t.Len() != len(list) {
		t = m.CreateTable(len(list), 0)
		m.globals.RawSetString(name, t)
		m.openEnv.RawSetString(name, t)
	}
	for i, item := range list {
		m.steps += (itemBytes + len(item)) / bytesPerStep // spend could end the run before the caller has noted t
		if s, ok := t.RawGetInt(i + 1).(lua.LString); !ok || string(s) != string(item) {
			t.RawSetInt(i+1, lua.LString(item))
		}
	}
	return t
}

// tagged makes a table such as {ok = "OK"}, which stands for a reply that Lua has no type for.
func (m *machine) tagged(tag string, v lua.LValue) *lua.LTable {
	t := m.newTable(0, 1)
	t.RawSetString(tag, v)
	return t
}

// fromReply converts the reply of a command to Lua.
func (m *machine) fromReply(r resp.Reply) lua.LValue {
	switch {
	case r.Type == '_':
		return lua.LNil
	case r.Null:
		return lua.LFalse
	}
	switch r.Type {
	case ':':
		return lua.LNumber(r.Int)
	case '+':
		return m.tagged("ok", lua.LString(r.Text))
	case '-':
		return m.tagged("err", lua.LString(r.Text))
	case ',':
		x, _ := parseNumber(string(r.Text))
		return m.tagged("double", lua.LNumber(x))
	case '*':
		m.spend(4 * len(r.Items))
		t := m.newTable(len(r.Items), 0)
		for i, item := range r.Items {
			t.RawSetInt(i+1, m.fromReply(item))
		}
		return t
	case '%':
		t := m.newTable(0, len(r.Items)/2)
		for i := 0; i < len(r.Items); i += 2 {
			t.RawSetString(string(r.Items[i].Text), m.fromReply(r.Items[i+1]))
		}
		return m.tagged("map", t)
	}
	return lua.LString(r.Text)
}

// writeReply converts the result of a script. w.Buf may grow to the length end.
func (m *machine) writeReply(w *resp.Writer, v lua.LValue, end, depth int) {
	m.checkNesting(depth)
	m.spend(2)
	switch v := v.(type) {
	case lua.LNumber:
		w.Int(toInt64(float64(v)))
	case lua.LString:
		w.String(string(v))
	case lua.LBool:
		switch {
		case m.resp3:
			w.Bool(bool(v))
		case bool(v):
			w.Int(1)
		default:
			w.Null()
		}
	case *lua.LTable:
		if !writeTagged(w, v) {
			m.writeCollection(w, v, end, depth+1)
		}
	default:
		w.Null()
	}
	if len(w.Buf) > end {
		exceeded("%d bytes in a reply", maxReply)
	}
}

// writeTagged writes the table if it stands for a reply without items.
func writeTagged(w *resp.Writer, t *lua.LTable) bool {
	if text, ok := t.RawGetString("err").(lua.LString); ok {
		w.Error(string(text))
		return true
	}
	if text, ok := t.RawGetString("ok").(lua.LString); ok {
		w.Status(string(text))
		return true
	}
	if x, ok := t.RawGetString("double").(lua.LNumber); ok {
		w.Double(float64(x))
		return true
	}
	if digits, ok := t.RawGetString("big_number").(lua.LString); ok {
		writeBigNumber(w, string(digits))
		return true
	}
	if verbatim, ok := t.RawGetString("verbatim_string").(*lua.LTable); ok {
		w.Verbatim(plainText(verbatim.RawGetString("string")))
		return true
	}
	return false
}

func writeBigNumber(w *resp.Writer, digits string) {
	if w.RESP3 && !strings.ContainsAny(digits, "\r\n") {
		w.Buf = append(w.Buf, "("+digits+"\r\n"...)
	} else {
		w.String(digits)
	}
}

func (m *machine) writeCollection(w *resp.Writer, t *lua.LTable, end, depth int) {
	if pairs, ok := t.RawGetString("map").(*lua.LTable); ok {
		n, _ := m.shape(pairs)
		w.Map(n)
		for key, value := range m.entries(pairs) {
			m.writeReply(w, key, end, depth)
			m.writeReply(w, value, end, depth)
		}
		return
	}
	if members, ok := t.RawGetString("set").(*lua.LTable); ok {
		n, _ := m.shape(members)
		w.Set(n)
		for member := range m.entries(members) {
			m.writeReply(w, member, end, depth)
		}
		return
	}
	n := 0
	for t.RawGetInt(n+1) != lua.LNil { // a list ends at its first nil
		n++
	}
	w.Array(n)
	for i := range n {
		m.writeReply(w, t.RawGetInt(i+1), end, depth)
	}
}
