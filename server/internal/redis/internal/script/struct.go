package script

import (
	"iter"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// structLibrary packs numbers and strings into bytes. It lacks the option "!", which aligns them.
var structLibrary = map[string]builtin{"pack": structPack, "unpack": structUnpack, "size": structSize}

// structField is one option of a format.
type structField struct {
	kind      byte
	size      int // in bytes; 0 if the string decides
	bigEndian bool
}

var structSizes = map[byte]int{
	'b': 1, 'B': 1, 'h': 2, 'H': 2, 'i': 4, 'I': 4, 'l': 8, 'L': 8, 'T': 8,
	'f': 4, 'd': 8, 'x': 1, 'c': 1, 's': 0,
}

// shift returns the place of the field's byte i in a number, in bits.
func (f structField) shift(i int) int {
	if f.bigEndian {
		return 8 * (f.size - 1 - i)
	}
	return 8 * i
}

// takesSize says whether an option may have this size after it, as in "i3".
func takesSize(kind byte, size int) bool {
	switch kind {
	case 'c':
		return size <= maxString
	case 'i', 'I':
		return size <= 8
	}
	return false
}

// structFields yields the options of a format.
func (m *machine) structFields(format string) iter.Seq[structField] {
	m.spend(4 * len(format))
	return func(yield func(structField) bool) {
		var f structField
		for format != "" {
			f.kind = format[0]
			format = format[1:]
			switch f.kind {
			case ' ':
				continue
			case '<', '>', '=':
				f.bigEndian = f.kind == '>'
				continue
			}
			size, ok := structSizes[f.kind]
			if rest := strings.TrimLeft(format, "0123456789"); len(rest) < len(format) {
				size, _ = strconv.Atoi(format[:len(format)-len(rest)]) // too large gives the largest
				ok = takesSize(f.kind, size)
				format = rest
			}
			if !ok {
				panic(m.errorf("invalid format option '%c'", f.kind))
			}
			f.size = size
			if !yield(f) {
				return
			}
		}
	}
}

func structSize(m *machine) int {
	var size lua.LNumber
	for f := range m.structFields(m.stringArg(1)) {
		if f.size == 0 {
			m.ArgError(1, "options 'c0' - 's' have undefined sizes")
		}
		size += lua.LNumber(f.size)
	}
	return m.results(size)
}

func structPack(m *machine) int {
	var text []byte
	arg := 2
	for f := range m.structFields(m.stringArg(1)) {
		switch f.kind {
		case 'x':
			text = m.grow(text, "\x00")
			continue
		case 's':
			text = m.grow(text, m.stringArg(arg)+"\x00")
		case 'c':
			s := m.stringArg(arg)
			if len(s) < f.size {
				m.ArgError(arg, "string too short")
			}
			if f.size > 0 {
				s = s[:f.size]
			}
			text = m.grow(text, s)
		default:
			text = m.grow(text, f.packNumber(m.numberArg(arg)))
		}
		arg++
	}
	return m.results(lua.LString(text))
}

func (f structField) packNumber(x float64) string {
	n := toUint64(x)
	switch f.kind {
	case 'f':
		n = uint64(math.Float32bits(float32(x)))
	case 'd':
		n = math.Float64bits(x)
	}
	data := make([]byte, f.size)
	for i := range data {
		data[i] = byte(n >> f.shift(i))
	}
	return string(data)
}

func (f structField) unpackNumber(data string) lua.LNumber {
	var n uint64
	for i := range f.size {
		n |= uint64(data[i]) << f.shift(i)
	}
	switch f.kind {
	case 'f':
		return lua.LNumber(math.Float32frombits(uint32(n)))
	case 'd':
		return lua.LNumber(math.Float64frombits(n))
	case 'b', 'h', 'i', 'l':
		unused := 64 - 8*f.size
		return lua.LNumber(int64(n) << unused >> unused)
	}
	return lua.LNumber(n)
}

// structUnpack returns the values, and then the position of the first byte that it has not read.
func structUnpack(m *machine) int {
	format := m.stringArg(1)
	data := m.stringArg(2)
	at := m.intArgOr(3, 1) - 1
	take := func(n int) string {
		if at < 0 || n < 0 || n > len(data)-at {
			m.ArgError(2, "data string too short")
		}
		m.spendBytes(n)
		at += n
		return data[at-n : at]
	}
	take(0) // checks the position
	m.SetTop(0)
	for f := range m.structFields(format) {
		switch f.kind {
		case 'x':
			take(1)
		case 's':
			m.Push(lua.LString(take(strings.IndexByte(data[at:], 0))))
			take(1)
		case 'c':
			if f.size == 0 { // the number before is the size
				f.size = m.intArg(-1)
				m.Pop(1)
			}
			m.Push(lua.LString(take(f.size)))
		default:
			m.Push(f.unpackNumber(take(f.size)))
		}
	}
	m.Push(lua.LNumber(at + 1))
	return m.GetTop()
}
