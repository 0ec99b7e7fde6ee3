package wire

import "sync"

var (
	writers = sync.Pool{New: func() any { return new(Writer) }}
	readers = sync.Pool{New: func() any { return new(Reader) }}
)

// GetWriter returns an empty Writer from a pool.
func GetWriter() *Writer {
	w := writers.Get().(*Writer)
	w.Reset()
	return w
}

// Release returns w to the pool. Neither w nor its bytes may be used afterwards.
func (w *Writer) Release() { writers.Put(w) }

// GetReader returns a Reader of b from a pool.
func GetReader(b []byte) *Reader {
	r := readers.Get().(*Reader)
	r.Reset(b)
	return r
}

// Release returns r to the pool. r must not be used afterwards.
func (r *Reader) Release() { readers.Put(r) }
