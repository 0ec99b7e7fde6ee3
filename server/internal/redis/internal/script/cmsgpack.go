package script

import (
	"bytes"
	"strings"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"
	lua "github.com/yuin/gopher-lua"
)

var msgpackLibrary = map[string]builtin{"pack": msgpackPack, "unpack": msgpackUnpack}

func msgpackPack(m *machine) int {
	m.CheckAny(1)
	var out bytes.Buffer
	e := msgpack.NewEncoder(&out)
	for i := range m.GetTop() {
		m.packValue(e, &out, m.Get(i+1), 0)
	}
	return m.results(lua.LString(out.String()))
}

// packValue ignores the errors of e, because writing to out cannot fail.
func (m *machine) packValue(e *msgpack.Encoder, out *bytes.Buffer, v lua.LValue, depth int) {
	m.checkNesting(depth)
	m.spend(4)
	switch v := v.(type) {
	case lua.LBool:
		_ = e.EncodeBool(bool(v))
	case lua.LString:
		m.spendBytes(2 * len(v))
		_ = e.EncodeString(string(v))
	case lua.LNumber:
		switch x := float64(v); x {
		case float64(toInt64(x)):
			_ = e.EncodeInt(toInt64(x))
		case float64(float32(x)):
			_ = e.EncodeFloat32(float32(x))
		default:
			_ = e.EncodeFloat64(x)
		}
	case *lua.LTable:
		entries, last := m.shape(v)
		isList := int64(entries) == last
		if isList {
			_ = e.EncodeArrayLen(entries)
		} else {
			_ = e.EncodeMapLen(entries)
		}
		for key, value := range m.entries(v) {
			if !isList {
				m.packValue(e, out, key, depth+1)
			}
			m.packValue(e, out, value, depth+1)
		}
	default:
		_ = e.EncodeNil()
	}
	checkLength(out.Len())
}

func msgpackUnpack(m *machine) (n int) {
	in := strings.NewReader(m.stringArg(1))
	m.spendBytes(2 * in.Len())
	d := msgpack.NewDecoder(in)
	for in.Len() > 0 {
		m.Push(m.unpackValue(d, in, 0))
		n++
	}
	return n
}

// unpackValue allocates only for data that is there. The lengths in the input may be lies.
func (m *machine) unpackValue(d *msgpack.Decoder, in *strings.Reader, depth int) lua.LValue {
	m.checkNesting(depth)
	m.spend(4)
	check := func(err error) {
		if err != nil {
			panic(m.errorf("Bad data format in input."))
		}
	}
	length := func(n int, err error) int {
		if err != nil || n < 0 || n > in.Len() {
			panic(m.errorf("Missing bytes in input."))
		}
		return n
	}
	code, err := d.PeekCode()
	check(err)
	switch {
	case code == msgpcode.Nil:
		check(d.Skip())
		return lua.LNil
	case code == msgpcode.True || code == msgpcode.False:
		check(d.Skip())
		return lua.LBool(code == msgpcode.True)
	case msgpcode.IsString(code):
		text := make([]byte, length(d.DecodeBytesLen()))
		check(d.ReadFull(text))
		return lua.LString(text)
	case msgpcode.IsFixedArray(code) || code == msgpcode.Array16 || code == msgpcode.Array32:
		t := m.newTable(0, 0)
		for i := range length(d.DecodeArrayLen()) {
			m.rawSet(t, lua.LNumber(i+1), m.unpackValue(d, in, depth+1))
		}
		return t
	case msgpcode.IsFixedMap(code) || code == msgpcode.Map16 || code == msgpcode.Map32:
		t := m.newTable(0, 0)
		for range length(d.DecodeMapLen()) {
			key := m.unpackValue(d, in, depth+1)
			value := m.unpackValue(d, in, depth+1)
			m.rawSet(t, key, value)
		}
		return t
	}
	x, err := d.DecodeFloat64()
	check(err)
	return lua.LNumber(x)
}
