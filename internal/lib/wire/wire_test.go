package wire

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func writeSample(w *Writer) {
	w.Reset()
	w.Array(6)
	w.Uint(math.MaxUint64)
	w.Int(-300)
	w.Bool(true)
	w.Float(0.5)
	w.String("key")
	w.Blob([]byte("data"))
}

func readSample(r *Reader, b []byte) bool {
	r.Reset(b)
	return r.Array() == 6 && r.Uint() == math.MaxUint64 && r.Int() == -300 && r.Bool() && r.Float() == 0.5 &&
		r.View() == "key" && string(r.Blob()) == "data" && !r.More() && r.Err() == nil
}

func TestValuesComeBackWithoutAllocation(t *testing.T) {
	var w Writer
	var r Reader
	if n := testing.AllocsPerRun(10, func() {
		if writeSample(&w); !readSample(&r, w.Bytes()) {
			t.Fatalf("%x is not read back as the sample: %v", w.Bytes(), r.Err())
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
	moved := w
	if writeSample(&moved); !readSample(&r, moved.Bytes()) {
		t.Errorf("a Writer that was moved wrote %x", moved.Bytes())
	}
}

func TestCutInputFailsForGood(t *testing.T) {
	var w Writer
	var r Reader
	writeSample(&w)
	for n := range w.Len() {
		ok := readSample(&r, w.Bytes()[:n])
		r.Fail(errors.New("a later error"))
		expect.Equal(t, fmt.Sprint(n, " bytes: error"), r.Err(), ErrMalformed)
		expect.Equal(t, fmt.Sprint(n, " bytes: success, More and Uint"), []any{ok, r.More(), r.Uint()},
			[]any{false, false, uint64(0)})
	}
}

func TestLengthsBeyondTheInputAreRejected(t *testing.T) {
	var r Reader
	if r.Reset([]byte{0xdd, 0x7f, 0, 0, 0, 1}); r.Array() != 0 || r.Err() == nil {
		t.Error("an array passes")
	}
	if r.Reset([]byte{0xc6, 0x7f, 0, 0, 0, 1}); r.Blob() != nil || r.Err() == nil {
		t.Error("a blob passes")
	}
}
