package wire

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"
)

// Marshal encodes a message that is not hot. A struct becomes the array of its exported fields, so a later version may
// add fields at its end. A field with the tag `msgpack:"-"` is left out.
// v must consist of structs, slices, strings, numbers and booleans.
func Marshal(v any) []byte {
	var w Writer
	e := w.encoder()
	e.UseArrayEncodedStructs(true)
	e.UseCompactInts(true)
	if err := e.Encode(v); err != nil {
		panic(err) // the type is wrong, whatever the value
	}
	return w.Bytes()
}

// Unmarshal reads what Marshal wrote into the zero values that the pointers point to, one after the other.
// It copies all bytes, and skips the fields that a later version has added.
func Unmarshal(b []byte, pointers ...any) error {
	var r Reader
	r.Reset(b)
	for _, p := range pointers {
		r.value(reflect.ValueOf(p).Elem())
	}
	return r.Err()
}

// value walks structs and slices itself. The library would refuse added fields, and believe any length.
func (r *Reader) value(v reflect.Value) {
	switch kind := v.Kind(); {
	case r.err != nil:
	case kind == reflect.Struct:
		r.fields(v)
	case kind == reflect.String:
		v.SetString(r.String())
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		v.SetBytes(bytes.Clone(r.Blob()))
	case kind == reflect.Slice:
		n := r.Array()
		for i := 0; i < n && r.err == nil; i++ {
			v.Grow(1) // one at a time, because n may be a lie
			v.SetLen(i + 1)
			r.value(v.Index(i))
		}
	default:
		r.malformed(r.dec.DecodeValue(v))
	}
}

// fields reads a struct, and skips the fields that a later version has added.
func (r *Reader) fields(v reflect.Value) {
	unread := r.Array()
	for i := range v.NumField() {
		field := v.Type().Field(i)
		if field.IsExported() && field.Tag.Get("msgpack") != "-" {
			unread--
			r.value(v.Field(i))
		}
	}
	if unread < 0 {
		r.malformed(fmt.Errorf("%v lacks %d fields", v.Type(), -unread))
	}
	r.skip(unread)
}

// skip passes over n values. It needs no stack, however deep they are.
func (r *Reader) skip(n int) {
	for ; n > 0 && r.err == nil; n-- {
		switch c := read(r, (*msgpack.Decoder).PeekCode); {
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
// The error comes from the MarshalText of a field.
func (w *Writer) Named(v any) error {
	e := msgpack.NewEncoder(&w.buf)
	e.SetOmitEmpty(true)
	e.UseCompactInts(true)
	return e.Encode(v)
}

// Named reads what Writer.Named wrote, which must end the input. A field that v lacks is an error.
func (r *Reader) Named(v any) {
	rest := r.all[len(r.all)-r.src.Len():]
	r.skip(1) // this pass proves all lengths
	if r.More() {
		r.malformed(errors.New("bytes after the end"))
	}
	if r.err == nil {
		d := msgpack.NewDecoder(bytes.NewReader(rest))
		d.DisallowUnknownFields(true)
		r.malformed(d.Decode(v))
	}
}
