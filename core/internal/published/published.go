// Package published encodes published limits and overrides for the network and the disk. It also keeps the decoded
// overrides.
package published

import (
	"errors"
	"fmt"

	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/spec"
)

// version numbers the format: a group of the version and the limit. The limit is a map of its non-zero fields by name.
// So an older build reads each limit that does not use a newer field. A limit with an unknown field is unreadable,
// because its meaning may depend on that field. What an older build may ignore goes after the map.
// An override has the same format.
const version = 1

// ErrUnreadable means that a limit is damaged, or comes from another version.
var ErrUnreadable = errors.New("jatah: this version cannot read a published limit, and passes it on unchanged. " +
	"Use the version that published it, or publish it again")

// Encode returns the bytes of a limit. Equal limits have equal bytes, so that servers can tell which instances agree.
func Encode(l spec.Spec) ([]byte, error) {
	return encode(&struct {
		Plans, Costs map[string]any // these hide the fields of Spec, because msgpack sorts only untyped maps
		spec.Spec    `msgpack:",inline"`
	}{untyped(l.Plans), untyped(l.Costs), l}, nil)
}

func untyped[V any](typed map[string]V) map[string]any {
	m := make(map[string]any, len(typed))
	for key, value := range typed {
		m[key] = &value
	}
	return m
}

// Decode reads the result of Encode. The error wraps ErrUnreadable.
func Decode(value []byte) (spec.Spec, error) {
	var l spec.Spec
	if _, err := decode(value, &l); err != nil {
		return spec.Spec{}, fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	return l, nil
}

// encode writes extra after the map of an override, even if it is nil, so that later fields have a fixed place.
func encode(v any, extra []byte) ([]byte, error) {
	var w wire.Writer
	group := w.Begin()
	w.Int(version)
	if err := w.Named(v); err != nil {
		return nil, err
	}
	if _, isOverride := v.(*Override); isOverride {
		w.Blob(extra)
	}
	w.End(group)
	return w.Bytes(), nil
}

func decode(value []byte, v any) (extra []byte, err error) {
	var r wire.Reader
	r.Reset(value)
	outer := r.Begin()
	if format := r.Int(); format != version {
		r.Fail(fmt.Errorf("its format is %d, this version reads %d", format, version))
	}
	r.Named(v)
	if _, isOverride := v.(*Override); isOverride {
		extra = r.Blob()
	}
	r.End(outer)
	return extra, r.Err()
}
