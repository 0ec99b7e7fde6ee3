package wire

import (
	"bytes"
	"fmt"
	"io"
	"reflect"
	"sync"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"
)

// Unknown holds the fields that a later version has added to a struct. A struct needs it, as its last exported field,
// only if nodes relay the struct and must preserve those fields.
type Unknown []byte

var unknownType = reflect.TypeFor[Unknown]()

// Marshal encodes a message by reflection, so it is not for hot paths. A struct becomes a group of its exported fields,
// to which a later version may append. Fields tagged `msgpack:"-"` are omitted. v must consist of structs, slices,
// arrays, strings, numbers and booleans.
func Marshal(v any) []byte {
	var w Writer
	w.Value(v)
	return w.Bytes()
}

// Value is Marshal for a part of a message.
func (w *Writer) Value(v any) { w.value(reflect.Indirect(reflect.ValueOf(v))) }

func (w *Writer) value(v reflect.Value) {
	switch kind := v.Kind(); {
	case v.Type() == unknownType:
		w.Raw(v.Bytes())
	case kind == reflect.Struct:
		group := w.Begin()
		eachField(v, w.value)
		w.End(group)
	case kind == reflect.String:
		w.String(v.String())
	case isBytes(v):
		w.Blob(v.Bytes())
	case kind == reflect.Slice, kind == reflect.Array:
		w.Array(v.Len())
		for i := range v.Len() {
			w.value(v.Index(i))
		}
	case v.CanInt():
		w.Int(v.Int())
	case v.CanUint():
		w.Uint(v.Uint())
	case v.CanFloat():
		w.Float(v.Float())
	case kind == reflect.Bool:
		w.Bool(v.Bool())
	default:
		panic(fmt.Sprintf("wire: a message cannot have a %v", v.Type())) // the type is wrong, whatever the value
	}
}

func isBytes(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8
}

// eachField calls f for the encoded fields of a struct.
func eachField(v reflect.Value, f func(reflect.Value)) {
	for _, i := range encodedFields(v.Type()) {
		f(v.Field(i))
	}
}

// fieldsByType caches the results of encodedFields, because reading a field's tag costs more than encoding the field.
var fieldsByType sync.Map

func encodedFields(t reflect.Type) (indexes []int) {
	if cached, ok := fieldsByType.Load(t); ok {
		indexes, _ = cached.([]int)
		return indexes
	}
	for i := range t.NumField() {
		if field := t.Field(i); field.IsExported() && field.Tag.Get("msgpack") != "-" {
			indexes = append(indexes, i)
		}
	}
	fieldsByType.Store(t, indexes)
	return indexes
}

// Unmarshal reads what Marshal wrote into the zero value that pointer points to. It copies all bytes. It skips the
// fields that a later version has added. Those that an earlier version lacks stay zero.
func Unmarshal(b []byte, pointer any) error {
	var r Reader
	r.Reset(b)
	r.Value(pointer)
	return r.Err()
}

// Value is Unmarshal for a part of a message.
func (r *Reader) Value(pointer any) { r.value(reflect.ValueOf(pointer).Elem()) }

func (r *Reader) value(v reflect.Value) {
	switch kind := v.Kind(); {
	case r.err != nil:
	case v.Type() == unknownType:
		v.SetBytes(append([]byte(nil), r.unread()...))
	case kind == reflect.Struct:
		outer := r.Begin()
		eachField(v, r.value)
		r.End(outer)
	case kind == reflect.String:
		v.SetString(r.String())
	case isBytes(v):
		v.SetBytes(bytes.Clone(r.Blob()))
	case kind == reflect.Slice:
		r.list(v)
	case kind == reflect.Array: // another version may have more or fewer items
		items := reflect.New(reflect.SliceOf(v.Type().Elem())).Elem()
		r.list(items)
		reflect.Copy(v, items)
	case v.CanInt():
		v.SetInt(r.Int())
	case v.CanUint():
		v.SetUint(r.Uint())
	case v.CanFloat():
		v.SetFloat(r.Float())
	default:
		v.SetBool(r.Bool())
	}
}

// list at most doubles a slice as its items arrive, because the declared length is untrusted.
func (r *Reader) list(v reflect.Value) {
	n := r.Array()
	for i := range n {
		if !r.More() {
			r.malformed(io.ErrUnexpectedEOF)
			return
		}
		if i == v.Cap() {
			v.Grow(min(n-i, i+1))
		}
		v.SetLen(i + 1)
		r.value(v.Index(i))
	}
}

// skip passes over n values without recursion, however deeply they are nested.
func (r *Reader) skip(n int) {
	for ; n > 0 && r.err == nil; n-- {
		switch c := read(r, (*msgpack.Decoder).PeekCode); {
		case !r.More():
			r.malformed(io.ErrUnexpectedEOF)
		case msgpcode.IsFixedArray(c), c == msgpcode.Array16, c == msgpcode.Array32:
			n += r.Array()
		case msgpcode.IsFixedMap(c), c == msgpcode.Map16, c == msgpcode.Map32:
			n += 2 * r.length((*msgpack.Decoder).DecodeMapLen)
		case msgpcode.IsString(c), msgpcode.IsBin(c):
			r.Blob()
		default:
			r.malformed(r.dec.Skip())
		}
	}
}

// Named writes a struct as a map from the names of its fields to their values, without those that are zero.
// It sorts the keys of each map[string]any. The error comes from the MarshalText of a field.
func (w *Writer) Named(v any) error {
	e := msgpack.NewEncoder(&w.buf)
	e.SetOmitEmpty(true)
	e.SetSortMapKeys(true)
	e.UseCompactInts(true)
	return e.Encode(v)
}

// Named reads what Writer.Named wrote. A field that v lacks is an error.
func (r *Reader) Named(v any) {
	rest := r.unread()
	r.skip(1) // this pass proves all lengths
	if r.err == nil {
		d := msgpack.NewDecoder(bytes.NewReader(rest))
		d.DisallowUnknownFields(true)
		r.malformed(d.Decode(v))
	}
}
