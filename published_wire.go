package jatah

import (
	"errors"
	"fmt"

	"github.com/jatah-io/jatah/internal/wire"
)

// publishedFormat is the version of what a published limit is sent and kept as: the msgpack array [version, limit], the limit as a map of its fields by
// name without those that are zero. A field that this version does not know may be what the limit depends on, so such a limit is not
// used; one that leaves it zero is the same to both versions.
const publishedFormat = 1

// errUnreadable is told in the log only.
var errUnreadable = errors.New("jatah: a published limit that this version cannot read; it is passed on as it is. Use the version that published it, or publish it anew")

func encodeLimit(l Limit) ([]byte, error) {
	var w wire.Writer
	w.Array(2)
	w.Int(publishedFormat)
	if err := w.Named(&l); err != nil {
		return nil, fmt.Errorf("%w %q: %w", ErrLimit, l.Name, err)
	}
	return w.Bytes(), nil
}

func decodeLimit(value []byte) (l Limit, err error) {
	var r wire.Reader
	if r.Reset(value); r.Array() != 2 {
		r.Fail(wire.ErrMalformed)
	}
	if format := r.Int(); format != publishedFormat {
		r.Fail(fmt.Errorf("its format is %d, this version reads %d", format, publishedFormat))
	}
	if r.Named(&l); r.Err() != nil {
		return Limit{}, fmt.Errorf("%w: %w", errUnreadable, r.Err())
	}
	return l, nil
}
